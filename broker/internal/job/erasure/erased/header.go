package erased

import (
	"encoding/json"
	"iter"
	"regexp"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// The tables.
const (
	HeadersTable       = "erasures"
	OpenTable          = "erasure-parts"
	FinishedTable      = "erased-parts"
	ConfirmationsTable = "erasure-confirmations"
	NotesTable         = "erasure-notes"
)

// MaxBytes bounds the sum of the tables.
const MaxBytes = 32 << 20

// A Phase says how far the search for an erasure's records has come.
type Phase uint8

// The phases.
const (
	Searching Phase = iota // the client is still naming records
	Submitted              // the copies are searched for once the leaders have removed the records
	Sweeping               // they are searched for again when no reader can get the records
	Purging                // such a search has found none; parts remove those that had been trimmed or delivered
	Swept                  // these are finished too
)

// A Header describes an erasure.
type Header struct {
	ID      string `json:"-"`
	Version int64  `json:"-"` // of its item; 0 for a new one

	User      string   `json:"user"`
	Reference string   `json:"reference,omitempty"`
	Created   int64    `json:"created"` // ms since the epoch
	Topics    []string `json:"topics"`
	Urgent    bool     `json:"urgent,omitempty"`

	Phase       Phase `json:"phase"`
	Interrupted bool  `json:"interrupted,omitempty"` // the client has not completed its search
	Unreadable  int64 `json:"unreadable,omitempty"`  // records that it could not judge
	Cancelled   int64 `json:"cancelled,omitempty"`   // pending delayed records and retries
	Discarded   int64 `json:"discarded,omitempty"`   // dead letters

	SweptAt wire.Offset `json:"sweptAt,omitempty"` // the metadata's version when it last reached Swept

	// Settled says that no record has been removed since an earlier last search, so the next need not wait for the queues' caches.
	Settled bool `json:"settled,omitempty"`

	// Awaits names the mirror whose source may still send records or copies.
	Awaits string `json:"awaits,omitempty"`

	Trouble string `json:"trouble,omitempty"` // why the last search for copies has failed
	Held    bool   `json:"held,omitempty"`    // that is a hold
}

// ValidID reports whether id has the form of an erasure's.
var ValidID = regexp.MustCompile(`^\d{8}-\d{6}-[a-z0-9]{6}$`).MatchString

// HeaderOf decodes an item of HeadersTable.
func HeaderOf(item coord.Item) Header {
	h := Header{ID: item.Key, Version: item.Version}
	_ = json.Unmarshal(item.Value, &h) // Op has written it
	return h
}

// Find returns the header of an erasure.
func Find(image *coord.Image, id string) (Header, bool) {
	item, found := image.Get(HeadersTable, id)
	return HeaderOf(item), found
}

// Headers yields all erasures by ID, which begins with the time of their creation.
func Headers(image *coord.Image) iter.Seq[Header] {
	return func(yield func(Header) bool) {
		for item := range image.Items(HeadersTable, "") {
			if !yield(HeaderOf(item)) {
				return
			}
		}
	}
}

// Op stores h, unless it has changed since it was read.
func (h Header) Op() coord.Op {
	value, _ := json.Marshal(h) // the type always marshals
	op := coord.Op{Table: HeadersTable, Key: h.ID, Value: value, Expect: h.Version}
	if h.Version == 0 {
		op.Expect = coord.Absent
	}
	return op
}

// NoteOp stores a statement for the receipt of an erasure, in place of one with the same subject.
func NoteOp(id string, s wire.ErasureStatement) coord.Op {
	value, _ := json.Marshal(s) // the type always marshals
	return coord.Op{Table: NotesTable, Key: id + "/" + s.Subject, Value: value}
}

// Note returns an erasure's stored statement on a subject. The item is zero if there is none.
func Note(image *coord.Image, id, subject string) (s wire.ErasureStatement, _ coord.Item) {
	item, found := image.Get(NotesTable, id+"/"+subject)
	if found {
		_ = json.Unmarshal(item.Value, &s) // NoteOp has written it
	}
	return s, item
}

// CopySubject is that of the statement which names a mirror's copy that no longer follows its source.
func CopySubject(topic string) string { return "copy of " + topic }

// Notes returns the stored statements of an erasure.
func Notes(image *coord.Image, id string) (all []wire.ErasureStatement) {
	for item := range image.Items(NotesTable, id+"/") {
		var s wire.ErasureStatement
		_ = json.Unmarshal(item.Value, &s) // NoteOp has written it
		all = append(all, s)
	}
	return all
}

// Bytes returns the size of the tables.
func Bytes(image *coord.Image) (sum int) {
	for table, bytes := range image.TableSizes {
		switch table {
		case HeadersTable, OpenTable, FinishedTable, ConfirmationsTable, NotesTable:
			sum += bytes
		}
	}
	return sum
}

// ForgetOps returns one command that deletes a finished erasure. It fails if an item to delete has changed since image.
// An erasure that is too large for one command loses only some of its items, and its receipt says so.
func ForgetOps(image *coord.Image, id string) (ops []coord.Op) {
	for _, table := range []string{FinishedTable, ConfirmationsTable, NotesTable} {
		for item := range image.Items(table, id+"/") {
			ops = append(ops, coord.Op{Table: table, Key: item.Key, Delete: true, Expect: item.Version})
		}
	}
	h, _ := Find(image, id)
	if ops = append(ops, coord.Op{Table: HeadersTable, Key: id, Delete: true, Expect: h.Version}); len(Fitting(ops)) == len(ops) {
		return ops
	}
	note := NoteOp(id, wire.ErasureStatement{State: wire.ErasureRemains, Subject: "this receipt", Detail: "is incomplete: the erasure is being forgotten to make space"})
	ops = slices.DeleteFunc(ops, func(op coord.Op) bool { return op.Table == HeadersTable || op.Key == note.Key })
	return Fitting(append([]coord.Op{note}, ops...))
}
