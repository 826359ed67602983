package access

import (
	"crypto/sha256"
	"iter"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// An entry is a user, an ACL, a quota or a group's settings. A mirror of a Teralog source
// copies entries in their stored form, each in one commit with a receipt. An entry without
// a receipt is the cluster's own. Receipts outlast their mirror, so that a later mirror
// between the two clusters, in either direction, knows which entries they share.

// receiptsTable holds receipts by "table/key".
const receiptsTable = "mirror.receipts"

var settingTables = []string{group.SettingsTable}

// accessTables returns the tables that --acls copies. members is manageapi.EntriesRequest.Members.
func accessTables(members bool) []string {
	tables := []string{auth.UserTable, acl.Table, admission.QuotaTable, admission.ClientQuotaTable}
	if members {
		return append(tables, auth.MemberTable)
	}
	return tables
}

type entryID struct{ table, key string }

func (id entryID) String() string { return id.table + "/" + id.key }

// A digest identifies the value of an entry. It is zero for one that does not exist.
type digest [16]byte

func digestOf(value []byte, exists bool) digest {
	if !exists {
		return digest{}
	}
	sum := sha256.Sum256(value)
	return digest(sum[:])
}

// A receipt says where an entry was copied from, and which value it had there.
//
//	| cluster | digest | mirror | promotion | superseded u8 |
//
// The last two are left out without a promotion.
type receipt struct {
	cluster wire.UUID
	value   digest
	mirror  wire.UUID // its record's id, since names are used again

	// promotion is the source's last forced mirror with whose copy the entry has been compared.
	promotion wire.UUID
	// superseded says that this cluster had changed or deleted the entry before a failback, and that
	// the change was never copied. It stays until the source changes the entry.
	superseded bool
}

// copied is false for the receipt of an entry of the cluster's own, which only notes a comparison.
func (c receipt) copied() bool { return c.cluster != wire.UUID{} }

func (c receipt) encode() []byte {
	value := slices.Concat(c.cluster[:], c.value[:], c.mirror[:])
	if c.promotion == (wire.UUID{}) {
		return value
	}
	return wire.AppendBool(append(value, c.promotion[:]...), c.superseded)
}

func readReceipt(item coord.Item) receipt {
	r := wire.NewReader(item.Value)
	c := receipt{cluster: r.UUID(), value: digest(r.UUID()), mirror: r.UUID()}
	if r.Left() > 0 {
		c.promotion, c.superseded = r.UUID(), r.Bool()
	}
	return c
}

// receipts yields those for the entries of some tables, in a fixed order.
func receipts(image *coord.Image, tables []string) iter.Seq2[entryID, receipt] {
	return func(yield func(entryID, receipt) bool) {
		for _, table := range tables {
			for item := range image.Items(receiptsTable, table+"/") {
				if !yield(entryID{table, strings.TrimPrefix(item.Key, table+"/")}, readReceipt(item)) {
					return
				}
			}
		}
	}
}

// activeMirrors holds the mirrors that are neither promoted nor being promoted, by id.
type activeMirrors map[wire.UUID]meta.Record

func activeMirrorsOf(image *coord.Image) activeMirrors {
	all := activeMirrors{}
	for item := range image.Items(meta.MirrorsTable, "") {
		if rec := meta.ReadRecord(item); rec.State < wire.MirrorPromoting {
			all[rec.ID] = rec
		}
	}
	return all
}

// unforcedMirrors returns the ids of those that are known to have missed no change. One that
// was promoted by force may have, and so may a deleted one.
func unforcedMirrors(image *coord.Image) map[wire.UUID]bool {
	unforced := map[wire.UUID]bool{}
	for item := range image.Items(meta.MirrorsTable, "") {
		rec := meta.ReadRecord(item)
		unforced[rec.ID] = !rec.Forced
	}
	return unforced
}

// follows reports whether the mirror that wrote a receipt still copies its entry.
func (all activeMirrors) follows(id entryID, c receipt) bool {
	rec, ok := all[c.mirror]
	return ok && rec.SourceCluster == c.cluster && (rec.ACLs || id.table == group.SettingsTable)
}

// entriesVersion rises with each change of an entry, a receipt or a mirror.
func entriesVersion(image *coord.Image) (version int64) {
	for _, table := range append([]string{group.SettingsTable, receiptsTable, meta.MirrorsTable, meta.LinksTable}, accessTables(true)...) {
		version = max(version, image.TableVersion(table))
	}
	return version
}
