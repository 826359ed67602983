package access

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// pageEntries keeps a response within a few MiB.
const pageEntries = 4096

// A Server answers the copiers of other clusters' mirrors.
type Server struct{ *host.Host }

// ServeAccess lists the users, ACLs and quotas for another cluster's mirror. The caller must
// be a superuser. The verifiers of admin never leave the cluster.
func (s Server) ServeAccess(_ *admission.Caller, req manageapi.EntriesRequest, done func(manageapi.Entries, error)) {
	s.serveEntries(req, accessTables(req.Members), func(id entryID) bool { return id == entryID{auth.UserTable, auth.Admin} }, done)
}

// ServeGroupSettings lists the settings of the groups that the caller may describe, and likewise the cluster's protections.
func (s Server) ServeGroupSettings(
	who *admission.Caller, req manageapi.EntriesRequest, done func(manageapi.Entries, error),
) {
	hidden := func(id entryID) bool { return !who.May(wire.OpDescribe, wire.ResourceGroup, id.key) }
	s.serveEntries(req, settingTables, hidden, func(page manageapi.Entries, err error) {
		if who.May(wire.OpDescribe, wire.ResourceCluster, "") {
			page.Protections = protections(s.Host)
		}
		done(page, err)
	})
}

func (s Server) serveEntries(
	req manageapi.EntriesRequest, tables []string, hidden func(entryID) bool, done func(manageapi.Entries, error),
) {
	page := manageapi.Entries{Logins: s.Logins.Describe()}
	s.Request(func(err error) { done(page, err) }, func(co *task.Coro) error {
		image := s.Image()
		page.Version = entriesVersion(image)
		if req.VersionOnly {
			return nil
		}
		return s.OnPool(co, func() error {
			all := slices.DeleteFunc(listEntries(image, tables, req.Cluster), func(e manageapi.Entry) bool {
				return hidden(idOf(e))
			})
			rest := all[min(max(req.Skip, 0), len(all)):]
			page.Entries, page.More = rest[:min(len(rest), pageEntries)], len(rest) > pageEntries
			return nil
		})
	})
}

func idOf(e manageapi.Entry) entryID { return entryID{e.Table, string(e.Key)} }

// listEntries includes the deleted entries that came from the cluster that asks.
func listEntries(image *coord.Image, tables []string, asker wire.UUID) (all []manageapi.Entry) {
	mirrors, listed := activeMirrorsOf(image), map[entryID]bool{}
	unforced := unforcedMirrors(image)
	for id, c := range receipts(image, tables) {
		if !c.copied() || c.cluster != asker {
			continue
		}
		item, exists := image.Get(id.table, id.key)
		following := mirrors.follows(id, c)
		listed[id] = true
		e := manageapi.Entry{Table: id.table, Key: []byte(id.key), Value: item.Value,
			Following: following, Inherited: !following, Deleted: !exists}
		if !unforced[c.mirror] && c.value == digestOf(item.Value, exists) {
			e.UntouchedSince = c.mirror
		}
		all = append(all, e)
	}
	for _, table := range tables {
		for item := range image.Items(table, "") {
			if !listed[entryID{table, item.Key}] {
				all = append(all, manageapi.Entry{Table: table, Key: []byte(item.Key), Value: item.Value})
			}
		}
	}
	return all
}
