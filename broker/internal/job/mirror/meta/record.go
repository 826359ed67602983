package meta

import (
	"encoding/binary"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A Record is the stored state of a mirror.
type Record struct {
	wire.MirrorSpec
	ID            wire.UUID // of the request that created it
	SourceCluster wire.UUID // the source
	State         wire.MirrorState
	Forced        bool
	Failure       string
	Version       int64 // of the item

	// These end the item, where brokers of level 2 do not read.
	MovesDelays  bool     // the promotion has yet to move delayed records
	Only         []string // patterns of the topics being promoted; nil: all
	FailedCopies []FailedCopy

	choosing, recovering bool // the stages of a promotion that belong to the checkpointer; level 4

	secrets encryptedSecrets // in place of those in Access; level 4
}

// Op stores r unless it has changed since it was read.
func (r Record) Op() coord.Op {
	b := append(append(r.AppendTo(nil), r.ID[:]...), r.SourceCluster[:]...)
	b = wire.AppendText(wire.AppendBool(wire.Append8(b, r.State), r.Forced), r.Failure)
	b = wire.Append8(b, r.flags())
	if r.secrets.key != 0 {
		b = wire.AppendBytes(wire.Append64(b, r.secrets.key), r.secrets.data)
	}
	if r.FromKafka() { // level 3
		b = wire.AppendCount(wire.AppendString(wire.AppendBool(b, r.ACLs), string(r.Access.Mechanism)), len(r.Only))
		for _, pattern := range r.Only {
			b = wire.AppendString(b, pattern)
		}
	}
	for _, f := range r.FailedCopies {
		b = wire.AppendText(wire.Append32(wire.Append64(b, f.ID), f.Partition), f.Reason)
	}
	return coord.Op{Table: MirrorsTable, Key: r.Name, Value: b, Expect: r.Version}
}

// The flags of a stored record.
const (
	flagMovesDelays = 1 << iota
	flagAccess      // ACLs with a Teralog source; level 4
	flagChoosing
	flagLanding
	flagEncrypted
	flagTokens // OAUTHBEARER with a Teralog source; level 4
)

func (r Record) flags() (flags uint8) {
	if r.MovesDelays {
		flags |= flagMovesDelays
	}
	if r.ACLs && !r.FromKafka() {
		flags |= flagAccess
	}
	if r.choosing {
		flags |= flagChoosing
	}
	if r.recovering {
		flags |= flagLanding
	}
	if r.secrets.key != 0 {
		flags |= flagEncrypted
	}
	if r.Access.Mechanism == wire.OAuthBearer && !r.FromKafka() {
		flags |= flagTokens
	}
	return flags
}

// ReadRecord decodes an item of MirrorsTable.
func ReadRecord(item coord.Item) (rec Record) {
	r := wire.NewReader(item.Value)
	rec.Decode(r)
	rec.ID, rec.SourceCluster, rec.State, rec.Forced, rec.Failure = r.UUID(), r.UUID(), wire.MirrorState(r.U8()), r.Bool(), r.String()
	if r.Left() > 0 {
		flags := r.U8()
		rec.MovesDelays, rec.ACLs = flags&flagMovesDelays != 0, flags&flagAccess != 0
		rec.choosing, rec.recovering = flags&flagChoosing != 0, flags&flagLanding != 0
		if flags&flagEncrypted != 0 {
			rec.secrets = encryptedSecrets{objstore.KeyID(r.U64()), r.Bytes()}
		}
		if flags&flagTokens != 0 {
			rec.Access.Mechanism = wire.OAuthBearer
		}
	}
	if rec.FromKafka() {
		rec.ACLs, rec.Access.Mechanism = r.Bool(), wire.Mechanism(r.String())
		for range r.Count(1) {
			rec.Only = append(rec.Only, r.String())
		}
	}
	for r.Err() == nil && r.Left() > 0 {
		rec.FailedCopies = append(rec.FailedCopies, FailedCopy{wire.TopicID(r.U64()), r.I32(), r.String()})
	}
	rec.Version = item.Version
	return rec
}

// MatchesTopic reports whether one of the mirror's topic patterns matches.
func (r Record) MatchesTopic(name string) bool { return cut.MatchesTopic(r.Topics, name) }

// MatchesGroup reports whether one of the mirror's group patterns matches.
func (r Record) MatchesGroup(name string) bool { return cut.MatchesGroup(r.Groups, name) }

// CommitOrder keeps a slow commit from replacing one of a later base, or of a later version of the record.
func (r Record) CommitOrder(base int64) wire.CommitOrder {
	const baseBits = 30
	return wire.CommitOrder{
		Sender:   binary.LittleEndian.Uint64(r.ID[:]) | 1,
		Sequence: uint64(r.Version)<<baseBits | uint64(base)%(1<<baseBits),
	}
}
