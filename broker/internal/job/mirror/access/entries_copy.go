package access

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	maxEntries       = 500_000 // in a listing; above the sum of a source's limits
	maxCommitEntries = 256
)

// A listing is the source's entries as the reconciler last read them.
type listing struct {
	manageapi.Entries
	loaded   bool
	merged   int64    // the local entriesVersion that needs no change; 0: none
	warnings []string // of the last merge
}

// A Copier keeps the local entries in step with those of a Teralog source.
type Copier struct {
	*upstream.Instance
	Listings *Listings
	DryRun   bool // change nothing
	Refresh  bool // merge even if no entry has changed, since the topics may have
	// Selected returns the source's topics that the mirror copies. It may have to ask the source.
	Selected func(*task.Coro) ([]wire.TopicMeta, error)
}

// Listings is what a Copier keeps from one call to the next. The zero value is empty.
type Listings struct{ access, settings listing }

// Sync copies users, ACLs, quotas and group settings, as far as the mirror covers them.
func (c Copier) Sync(co *task.Coro) error {
	return cmp.Or(host.About("users, ACLs and quotas", c.SyncAccess(co)), host.About("group settings", c.syncSettings(co)))
}

// SyncAccess is Sync without the group settings.
func (c Copier) SyncAccess(co *task.Coro) error {
	if !c.ACLs {
		return nil
	}
	l := &c.Listings.access
	err := c.copy(co, manageapi.MirrorAccess, accessTables(true), l)
	switch {
	case err == host.ErrWait:
		return nil // the next fetcher continues
	case errors.Is(err, wire.CodeDenied):
		err = fmt.Errorf("--acls needs a superuser of the source: %w", err)
	}
	return cmp.Or(err, c.storeReport(co, l, err))
}

func (c Copier) syncSettings(co *task.Coro) error {
	if len(c.Groups) == 0 {
		return nil
	}
	err := c.copy(co, manageapi.MirrorGroupSettings, settingTables, &c.Listings.settings)
	if err == host.ErrWait {
		return nil
	}
	return err
}

func (c Copier) copy(co *task.Coro, action string, tables []string, l *listing) error {
	if err := c.read(co, action, tables, l); err != nil {
		return err
	}
	if l.merged == entriesVersion(c.Image()) && !c.Refresh && !c.DryRun {
		return nil
	}
	m, err := c.merge(co, tables, l)
	if err != nil {
		return err
	}
	l.warnings = m.warnings
	if len(m.changes) == 0 {
		l.merged = entriesVersion(m.image)
		return nil
	}
	// A full table must not hold up revocations.
	full := security.CheckGrowth(m.image, growthOf(m.changes))
	if full != nil {
		m.changes = slices.DeleteFunc(m.changes, func(x entryChange) bool {
			return x.rank() > 0 && (x.entry == nil || x.entry.Delete || x.entry.Expect == coord.Absent)
		})
		full = host.Refusef("%w", full)
	}
	return cmp.Or(c.apply(co, m), full)
}

// read brings l up to date. It asks for the version first, because the source audits each
// reading of its verifiers.
func (c Copier) read(co *task.Coro, action string, tables []string, l *listing) error {
	var all manageapi.Entries
	req := manageapi.EntriesRequest{Cluster: c.Cluster, VersionOnly: true, Members: slices.Contains(tables, auth.MemberTable)}
	if err := c.Upstream.Manage(co, action, req, &all); err != nil {
		return err
	}
	if l.loaded && l.Version == all.Version {
		l.Logins, l.Protections = all.Logins, all.Protections
		return nil
	}
	for more := true; more; {
		var page manageapi.Entries
		req.VersionOnly, req.Skip = false, len(all.Entries)
		switch err := c.Upstream.Manage(co, action, req, &page); {
		case err != nil:
			return err
		case req.Skip > 0 && page.Version != all.Version:
			return errors.New("they changed in the source while they were read")
		case req.Skip > maxEntries || page.More && len(page.Entries) == 0:
			return errors.New("the source's listing does not end")
		}
		all.Version, all.Entries, more = page.Version, append(all.Entries, page.Entries...), page.More
	}
	if err := c.OnPool(co, func() error { return checkEntries(all.Entries, tables) }); err != nil {
		return err
	}
	*l = listing{Entries: all, loaded: true}
	return nil
}

func checkEntries(entries []manageapi.Entry, tables []string) (err error) {
	for _, e := range entries {
		op := coord.Op{Table: e.Table, Key: string(e.Key), Value: e.Value, Delete: e.Deleted}
		switch {
		case !slices.Contains(tables, e.Table):
			err = fmt.Errorf("table %.40q was not asked for", e.Table)
		case e.Table == group.SettingsTable:
			err = wire.CheckGroupName(op.Key)
		default:
			err = security.CheckCopied(op)
		}
		if err != nil {
			return host.Refusef("the source sent an entry that this version cannot use: %v", err)
		}
	}
	return nil
}

func (c Copier) merge(co *task.Coro, tables []string, l *listing) (m *merge, _ error) {
	topics, err := c.Selected(co)
	if err != nil {
		return nil, err
	}
	image, scope := c.Image(), newACLScope(c.Instance, topics)
	scope.SourceCluster = c.Upstream.SourceCluster // a dry run's record has none
	// Redrives commit under the name of the dead-letter topic.
	for _, pattern := range c.Groups {
		scope.Groups = append(slices.Clip(scope.Groups), wire.DeadLetterTopic("")+pattern)
	}
	// Each cluster has its own delay topics, for the same writers.
	for _, t := range topics {
		if local := image.Topic(t.Name); local != nil && scope.mirrors(local.Config.DelayTarget) {
			i, _ := slices.BinarySearch(scope.mirrored, t.Name)
			scope.mirrored = slices.Insert(scope.mirrored, i, t.Name)
			scope.own = slices.DeleteFunc(scope.own, func(name string) bool { return name == t.Name })
		}
	}
	err = c.OnPool(co, func() error {
		m = mergeEntries(image, scope, tables, l.Entries.Entries)
		return nil
	})
	return m, err
}

// growthOf returns by how many entries each table grows.
func growthOf(changes []entryChange) map[string]int {
	added := map[string]int{}
	for _, c := range changes {
		switch op := c.entry; {
		case op == nil:
		case op.Delete:
			added[op.Table]--
		case op.Expect == coord.Absent:
			added[op.Table]++
		}
	}
	return added
}

// apply commits the changes in order, as many at a time as their audit records allow.
func (c Copier) apply(co *task.Coro, m *merge) error {
	for rest := m.changes; len(rest) > 0 && !c.DryRun; {
		var put coord.Put
		var records []wire.AuditRecord
		for size := 0; len(rest) > 0 && len(put.Ops) < maxCommitEntries && size < coord.MaxValueBytes*3/4; rest = rest[1:] {
			put.Ops = append(put.Ops, rest[0].receipt)
			if op := rest[0].entry; op != nil {
				record := auditRecord(m.image, *op, c.Name)
				put.Ops, records = append(put.Ops, *op), append(records, record)
				size += c.Trail.Size(nil, record)
			}
		}
		if err := c.Confirm(co); err != nil {
			return err
		}
		if err := c.Commit(co, c.Submit, c.Trail.Wrap(nil, put, records...)); err != nil {
			return err
		}
	}
	return nil
}

func auditRecord(image *coord.Image, op coord.Op, mirror string) wire.AuditRecord {
	r := wire.AuditRecord{Action: "group.alter", ResourceType: wire.ResourceGroup.String(), Resource: op.Key}
	if op.Table != group.SettingsTable {
		r = security.DescribeCopied(image, op)
	}
	r.Detail = strings.TrimSpace(r.Detail + " by mirror " + mirror)
	return r
}
