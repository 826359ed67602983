package access

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// A merge decides how the local entries follow a listing of the source. It does no I/O.
type merge struct {
	image    *coord.Image
	mirrors  activeMirrors
	scope    aclScope
	failback bool // the mirror has taken over topics from which its source was promoted

	receipts  map[entryID]receipt
	wanted    map[entryID][]byte // the source's entries, narrowed to the scope
	managed   map[entryID]bool   // those that the mirror may overwrite and delete
	inherited map[entryID]bool   // in a failback: those that the source once copied from here
	echoed    map[entryID]bool   // those that the source is copying from here

	untouched map[entryID]wire.UUID // see manageapi.Entry.UntouchedSince; no value is zero

	changes  []entryChange // restrictions first, so that no prefix allows what neither side does
	warnings []string
}

// An entryChange is committed as a whole.
type entryChange struct {
	receipt coord.Op
	entry   *coord.Op // nil: it stays as it is
}

// rank is 0 for a change that takes access away, and 1 for the others.
func (c entryChange) rank() int {
	if op := c.entry; op != nil && op.Delete != (op.Table == acl.Table && acl.FromKey(op.Key).Deny) {
		return 0
	}
	return 1
}

func mergeEntries(image *coord.Image, scope aclScope, tables []string, source []manageapi.Entry) *merge {
	m := &merge{
		image: image, scope: scope, failback: len(meta.RewoundLinks(image, scope.Name)) > 0,
		receipts: maps.Collect(receipts(image, tables)), wanted: map[entryID][]byte{},
		managed: map[entryID]bool{}, inherited: map[entryID]bool{}, echoed: map[entryID]bool{},
		untouched: map[entryID]wire.UUID{}, mirrors: activeMirrorsOf(image),
	}
	m.findManaged(source)
	m.findWanted(source)
	m.spareAdministrators()
	ids := slices.AppendSeq(slices.Collect(maps.Keys(m.wanted)), maps.Keys(m.managed))
	slices.SortFunc(ids, func(a, b entryID) int { return cmp.Or(cmp.Compare(a.table, b.table), cmp.Compare(a.key, b.key)) })
	for _, id := range slices.Compact(ids) {
		m.decide(id)
	}
	slices.SortStableFunc(m.changes, func(a, b entryChange) int { return a.rank() - b.rank() })
	slices.Sort(m.warnings)
	m.warnings = slices.Compact(m.warnings)
	return m
}

func (m *merge) warn(format string, args ...any) {
	m.warnings = append(m.warnings, fmt.Sprintf(format, args...))
}

func (m *merge) holds(c receipt) bool {
	return c.mirror == m.scope.ID && c.cluster == m.scope.SourceCluster
}

func (m *merge) findManaged(source []manageapi.Entry) {
	for id, c := range m.receipts {
		item, exists := m.image.Get(id.table, id.key)
		abandoned := c.cluster == m.scope.SourceCluster && !m.mirrors.follows(id, c)
		unchanged := c.value == digestOf(item.Value, exists)
		if m.holds(c) || abandoned && (unchanged || m.failback) && m.inScope(id) {
			m.managed[id] = true
		}
	}
	for _, e := range source {
		id := idOf(e)
		free := m.managed[id] || !m.mirrors.follows(id, m.receipts[id])
		if e.Inherited && m.failback && free && m.inScope(id) {
			m.managed[id], m.inherited[id] = true, true
		}
		// Also before any topic is taken over, or a deleted entry would return in that time.
		if free && e.UntouchedSince != (wire.UUID{}) {
			m.untouched[id] = e.UntouchedSince
		}
	}
	for id := range m.managed {
		if id.table == acl.Table {
			m.scope.added[acl.FromKey(id.key)] = true
		}
	}
}

// inScope reports whether the mirror's patterns cover an entry as it is.
func (m *merge) inScope(id entryID) bool {
	switch id.table {
	case auth.UserTable:
		return id.key != auth.Admin
	case group.SettingsTable:
		return m.scope.MatchesGroup(id.key)
	case admission.QuotaTable:
		q := admission.DecodeQuota(coord.Item{Key: id.key})
		return q.Scope != wire.QuotaTopic || m.scope.mirrors(q.Name)
	case acl.Table:
		a, scope := acl.FromKey(id.key), m.scope
		scope.own = nil
		return slices.Contains(scope.narrow(a), a)
	}
	return true
}

func (m *merge) findWanted(source []manageapi.Entry) {
	for _, e := range source {
		switch id := idOf(e); {
		case e.Following:
			m.echoed[id] = true
		case e.Deleted:
		case id.table == acl.Table:
			for _, a := range m.scope.narrow(acl.FromKey(id.key)) {
				m.wanted[ruleID(a)] = nil
				if since, untouched := m.untouched[id]; untouched {
					m.untouched[ruleID(a)] = since
				}
			}
		case m.inScope(id):
			m.wanted[id] = e.Value
		}
	}
}

func ruleID(a wire.ACL) entryID { return entryID{acl.Table, acl.Key(a)} }

// spareAdministrators leaves out the denials on the cluster that would bind a user whom this
// cluster's own rules let alter it, and with them the allowances that they may restrict.
func (m *merge) spareAdministrators() {
	var rules []wire.ACL
	for id := range m.wanted {
		if id.table == acl.Table && acl.FromKey(id.key).Type == wire.ResourceCluster {
			rules = append(rules, acl.FromKey(id.key))
		}
	}
	administrators := slices.DeleteFunc(acl.All(m.image), func(a wire.ACL) bool {
		alters := a.Op == wire.OpAlter || a.Op == wire.OpAlterOnly || a.Op == wire.OpAll
		copied := m.receipts[ruleID(a)].copied()
		return a.Type != wire.ResourceCluster || a.Deny || !alters || copied || m.managed[ruleID(a)]
	})
	for _, denial := range rules {
		binds := func(a wire.ACL) bool {
			return a.Principal == denial.Principal || mayBeAnyone(a.Principal) || mayBeAnyone(denial.Principal)
		}
		if !denial.Deny || !slices.ContainsFunc(administrators, binds) {
			continue
		}
		m.warn("the rule %q would bind an administrator of this cluster, so neither it nor "+
			"the rights on the cluster that it may restrict are copied", denial.String())
		for _, a := range rules {
			if a == denial || !a.Deny && binds(a) {
				delete(m.wanted, ruleID(a))
			}
		}
	}
}

// mayBeAnyone includes roles, since tokens grant them to users whom no table lists.
func mayBeAnyone(principal string) bool { return principal == wire.Wildcard || wire.IsRole(principal) }

// decide adds the change of one entry, if it needs one.
func (m *merge) decide(id entryID) {
	value, wanted := m.wanted[id]
	item, exists := m.image.Get(id.table, id.key)
	next := receipt{cluster: m.scope.SourceCluster, value: digestOf(value, wanted), mirror: m.scope.ID}
	next.promotion = cmp.Or(m.untouched[id], m.receipts[id].promotion)
	differs := next.value != digestOf(item.Value, exists)
	stored, _ := m.image.Get(receiptsTable, id.String())
	change := entryChange{
		receipt: coord.Op{Table: receiptsTable, Key: id.String(), Expect: cmp.Or(stored.Version, coord.Absent)},
	}
	// The receipt of an inherited deletion stays, or a new entry of that name would be deleted too.
	keepsReceipt := wanted || m.inherited[id]
	switch original, narrowed := m.widerRule(id); {
	case m.echoed[id] && !m.managed[id]:
		return
	case m.echoed[id]:
		keepsReceipt, differs = false, false
	case narrowed && !exists:
		if !wanted {
			m.warn("the source has revoked %q, but this cluster's rule %q still allows it",
				acl.FromKey(id.key).String(), original.String())
		}
		return
	case differs && keepsReceipt && m.superseded(id, next):
		m.warn("this cluster changed or deleted %s, which the source never copied; repeat that there, or undo it here", describe(id))
		next.superseded, differs = true, false
		if m.receipts[id] == next {
			return
		}
	case exists && !m.managed[id] && m.notesComparison(m.receipts[id], next):
		// The entry stays this cluster's own, but a failback after a drill must know of this comparison.
		next = receipt{mirror: m.scope.ID, promotion: next.promotion}
	case exists && !m.managed[id], m.receipts[id] == next && keepsReceipt && (exists || !wanted):
		if differs && wanted && id.table == auth.UserTable {
			m.warn("user %q has its own password or attributes here; delete it here to get the source's", id.key)
		}
		return
	case m.receipts[id] == next && !wanted: // only such a receipt is left
		differs = false
	}
	if keepsReceipt {
		change.receipt.Value = next.encode()
	} else {
		change.receipt.Delete = true
	}
	if differs {
		expect := cmp.Or(item.Version, coord.Absent)
		change.entry = &coord.Op{Table: id.table, Key: id.key, Value: value, Delete: !wanted, Expect: expect}
	}
	m.changes = append(m.changes, change)
}

// notesComparison reports whether an entry of the cluster's own needs a receipt for the promotion of next.
func (m *merge) notesComparison(old, next receipt) bool {
	if old.copied() || old.promotion == next.promotion {
		return false
	}
	_, active := m.mirrors[old.mirror]
	return !active || old.mirror == m.scope.ID // or two mirrors would take turns
}

// superseded reports whether the local state of an entry is newer than the source's, which next describes.
func (m *merge) superseded(id entryID, next receipt) bool {
	old := m.receipts[id]
	item, exists := m.image.Get(id.table, id.key)
	_, untouched := m.untouched[id]
	switch {
	case m.holds(old) && old.value == digestOf(item.Value, exists): // as this mirror wrote it
		return false
	case old.promotion != next.promotion: // the first comparison; a later difference may come from a drill
		return true
	case untouched && !old.copied(): // the cluster's own; the end of a drill undoes all but a revocation
		denial := id.table == acl.Table && acl.FromKey(id.key).Deny
		return !exists && !denial || exists && !m.managed[id] || old.mirror == m.scope.ID
	}
	return old.superseded && old.value == next.value && (untouched || m.holds(old))
}

func describe(id entryID) string {
	switch id.table {
	case acl.Table:
		return fmt.Sprintf("the rule %q", acl.FromKey(id.key).String())
	case auth.UserTable:
		return fmt.Sprintf("the user %q", id.key)
	}
	return fmt.Sprintf("the entry %q", id.String())
}

// widerRule returns the allowance of this cluster's own from which an inherited one was narrowed.
func (m *merge) widerRule(id entryID) (wire.ACL, bool) {
	_, untouched := m.untouched[id]
	if id.table != acl.Table || !m.inherited[id] && !untouched {
		return wire.ACL{}, false
	}
	narrow := acl.FromKey(id.key)
	for _, a := range acl.Of(m.image, narrow.Principal) {
		wider := (a.Prefixed || a.Name == wire.Wildcard) && covers(a, narrow.Name)
		if wider && !a.Deny && !m.managed[ruleID(a)] && withName(a, narrow.Name, narrow.Prefixed) == narrow {
			return a, true
		}
	}
	return wire.ACL{}, false
}
