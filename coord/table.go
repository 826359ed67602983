package coord

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// The bounds of the key-value tables, in bytes, inclusive.
const (
	MaxKeyBytes   = 1 << 10
	MaxValueBytes = 64 << 10
	MaxPutBytes   = 1 << 20   // one Put
	MaxTableBytes = 256 << 20 // one table
)

// An Item is an entry of a key-value table. Value must not be modified.
type Item struct {
	Key     string
	Value   []byte
	Version int64 // positive, and never used again, even after a delete
}

// size includes an allowance for the memory around key and value.
func (it *Item) size() int {
	if it == nil {
		return 0
	}
	return len(it.Key) + len(it.Value) + 64
}

type table struct {
	name    string
	version int64
	items   cow.Map[string, *Item]
	bytes   int
}

func (t *table) set(key string, it *Item) {
	t.bytes += it.size() - cow.Get(t.items, key).size()
	cow.Set(&t.items, key, it)
}

func (i *Image) table(name string) table {
	if t := cow.Get(i.tables, name); t != nil {
		return *t
	}
	return table{name: name}
}

// TableSizes yields the name of each table, and the bytes that count against MaxTableBytes.
func (i *Image) TableSizes(yield func(table string, bytes int) bool) {
	for t := range cow.Values(i.tables) {
		if !yield(t.name, t.bytes) {
			return
		}
	}
}

// editTable returns a table that may be changed in place.
func (d *draft) editTable(name string) *table {
	if t := cow.Get(d.tables, name); d.ownTables[t] {
		return t
	}
	t := d.table(name)
	t.items = cow.Fork(t.items)
	d.ownTables[&t] = true
	cow.Set(&d.tables, name, &t)
	return &t
}

func (d *draft) setItem(op Op) {
	d.itemVersion++
	t := d.editTable(op.Table)
	t.version = d.itemVersion
	if op.Delete {
		t.set(op.Key, nil)
	} else {
		t.set(op.Key, &Item{op.Key, slices.Clone(op.Value), d.itemVersion})
	}
	if op.Table == demotionTable {
		d.decodeDemotions()
	}
}

func codeTable(c *codec, ref **table) {
	t := allocated(c, ref)
	codeString(c, &t.name)
	codeInt(c, &t.version)
	items := slices.Collect(cow.Values(t.items))
	codeList(c, &items, func(c *codec, ref **Item) {
		it := allocated(c, ref)
		codeString(c, &it.Key)
		codeBytes(c, &it.Value)
		codeInt(c, &it.Version)
		if c.decoding() {
			t.set(it.Key, it)
		}
	})
}

// Get returns the item under key in a table, and whether there is one.
func (i *Image) Get(table, key string) (Item, bool) {
	if it := cow.Get(i.table(table).items, key); it != nil {
		return *it, true
	}
	return Item{}, false
}

// Items yields a table's items whose keys begin with prefix, in key order.
func (i *Image) Items(table, prefix string) iter.Seq[Item] {
	return func(yield func(Item) bool) {
		for key, it := range cow.From(i.table(table).items, prefix) {
			if !strings.HasPrefix(key, prefix) || !yield(*it) {
				return
			}
		}
	}
}

// ChangedKeys yields the keys of a table that were written or deleted between old, which may be nil, and i.
func (i *Image) ChangedKeys(old *Image, table string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for before, after := range cow.Diff(i.table(table).items, cmp.Or(old, emptyImage).table(table).items) {
			if !yield(cmp.Or(after, before).Key) {
				return
			}
		}
	}
}

// TableLen returns the number of items in a table.
func (i *Image) TableLen(table string) int { return cow.Len(i.table(table).items) }

// TableVersion returns a number that rises with every write to the table.
func (i *Image) TableVersion(table string) int64 { return i.table(table).version }

// Values of Op.Expect other than an item's version.
const (
	AnyVersion = 0
	Absent     = -1
)

// An Op writes or deletes one key.
type Op struct {
	Table, Key string
	Value      []byte
	Delete     bool
	Expect     int64 // the item's version before the Put, Absent or AnyVersion
}

func codeOp(c *codec, op *Op) {
	codeString(c, &op.Table)
	codeString(c, &op.Key)
	codeBytes(c, &op.Value)
	codeBool(c, &op.Delete)
	codeInt(c, &op.Expect)
}

// Put applies all of its operations or none. Errors: CONFLICT if an expectation
// fails; FENCED_EPOCH; TOO_LARGE; QUOTA if a table is full.
type Put struct {
	Request wire.UUID // as in CreateTopic
	Ops     []Op
	// Unless Fence is zero, that partition must have a leader in FenceEpoch.
	Fence      wire.PartitionID
	FenceEpoch wire.Epoch
}

func (c Put) requestID() wire.UUID { return c.Request }

func (c Put) decide(d *decision) error {
	if c.Fence != (wire.PartitionID{}) {
		if p := d.image.Partition(c.Fence); p == nil || p.Leader == wire.NoNode || p.LeaderEpoch != c.FenceEpoch {
			return wire.Errorf(wire.CodeFencedEpoch, "leader epoch %d of partition %v has ended", c.FenceEpoch, c.Fence)
		}
	}
	bytes := 0
	for _, op := range c.Ops {
		if bytes += len(op.Table) + len(op.Key) + len(op.Value) + 16; bytes > MaxPutBytes {
			return wire.Errorf(wire.CodeTooLarge, "one metadata write takes at most %d bytes", MaxPutBytes)
		}
		if err := d.put(op); err != nil {
			return err
		}
	}
	return nil
}

func (d *decision) put(op Op) error {
	old, exists := d.image.Get(op.Table, op.Key)
	if !exists {
		old.Version = Absent
	}
	switch {
	case len(op.Table) > MaxKeyBytes || len(op.Key) > MaxKeyBytes || len(op.Value) > MaxValueBytes:
		return wire.Errorf(wire.CodeTooLarge, "a key of %d bytes with a value of %d bytes; the limits are %d and %d", len(op.Key), len(op.Value), MaxKeyBytes, MaxValueBytes)
	case op.Expect != AnyVersion && op.Expect != old.Version:
		return wire.Errorf(wire.CodeConflict, "%s %.80q was changed by another request", op.Table, op.Key)
	case !op.Delete && (!exists || len(op.Value) > len(old.Value)) && d.image.table(op.Table).bytes >= MaxTableBytes:
		return wire.Errorf(wire.CodeQuota, "the metadata table %s has reached its limit of %d bytes", op.Table, MaxTableBytes)
	}
	d.emit(itemSet{op})
	return nil
}

// AuditTable holds the audit records that have not reached the audit topic yet.
// Keys are "<entry offset>/<position in the entry>", padded to sort in order.
const AuditTable = "audit"

func auditKey(entry wire.Offset, position int) string {
	return fmt.Sprintf("%020d/%06d", entry, position)
}

// As submits a command on behalf of a principal. The controller checks it with
// Options.Authorize. If the command changes anything, the same entry stores the
// principal and puts Audit, unless empty, in AuditTable, so a failover can
// neither lose nor repeat it.
type As struct {
	Principal string // a 0 and attributes may follow; only Authorize sees those
	Audit     []byte
	Command   Command // not another As
}

func (c As) code(f *codec) Command {
	codeString(f, &c.Principal)
	codeBytes(f, &c.Audit)
	if f.decoding() {
		c.Command = readCommand(f.in, false)
	} else {
		f.out = appendCommand(f.out, c.Command)
	}
	return c
}

func (c As) decide(d *decision) error {
	name, _, _ := strings.Cut(c.Principal, "\x00")
	if len(name) > MaxKeyBytes {
		return wire.Errorf(wire.CodeTooLarge, "a principal of %d bytes; the limit is %d", len(name), MaxKeyBytes)
	}
	if d.authorize != nil {
		if err := d.authorize(d.image, c.Principal, c.Command); err != nil {
			return err
		}
	}
	if err := d.run(c.Command); err != nil || len(d.records) == 0 {
		return err
	}
	d.emit(actedAs{name})
	if len(c.Audit) == 0 {
		return nil
	}
	return d.put(Op{Table: AuditTable, Key: auditKey(d.offset, d.position), Value: c.Audit})
}

// unwrap returns the command inside an As, or else cmd.
func unwrap(cmd Command) Command {
	if as, ok := cmd.(As); ok {
		return as.Command
	}
	return cmd
}
