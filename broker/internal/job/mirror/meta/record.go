package meta

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/failures"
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

	// These end the item. The oldest items lack them.
	MovesDelays  bool     // the promotion has yet to move delayed records
	Only         []string // patterns of the topics being promoted; nil: all
	FailedCopies []FailedCopy

	choosing, recovering bool // the stages of a promotion that belong to the checkpointer

	secrets encryptedSecrets // in place of those in Access
}

// Op stores r unless it has changed since it was read.
func (r Record) Op() coord.Op {
	b := append(append(r.AppendTo(nil), r.ID[:]...), r.SourceCluster[:]...)
	b = wire.AppendText(wire.AppendBool(wire.Append8(b, r.State), r.Forced), r.Failure)
	b = wire.Append8(b, r.flags())
	if r.secrets.key != 0 {
		b = wire.AppendBytes(wire.Append64(b, r.secrets.key), r.secrets.data)
	}
	if r.FromKafka() {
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

// The flags of a stored record, by bit.
const (
	flagMovesDelays = iota
	flagAccess      // ACLs with a Teralog source
	flagChoosing
	flagRecovering
	flagEncrypted
	flagTokens // OAUTHBEARER with a Teralog source
)

func (r Record) flags() (flags uint8) {
	for bit, set := range []bool{
		flagMovesDelays: r.MovesDelays, flagChoosing: r.choosing, flagRecovering: r.recovering, flagEncrypted: r.secrets.key != 0,
		flagAccess: r.ACLs && !r.FromKafka(), flagTokens: r.Access.Mechanism == wire.OAuthBearer && !r.FromKafka(),
	} {
		if set {
			flags |= 1 << bit
		}
	}
	return flags
}

// Find returns the record of a mirror, which is zero if there is none.
func Find(image *coord.Image, name string) (rec Record, exists bool) {
	if item, exists := image.Get(MirrorsTable, name); exists {
		return ReadRecord(item), true
	}
	return rec, false
}

// ReadRecord decodes an item of MirrorsTable.
func ReadRecord(item coord.Item) (rec Record) {
	r := wire.NewReader(item.Value)
	rec.Decode(r)
	rec.ID, rec.SourceCluster, rec.State, rec.Forced, rec.Failure = r.UUID(), r.UUID(), wire.MirrorState(r.U8()), r.Bool(), r.String()
	if r.Left() > 0 {
		flags := r.U8()
		has := func(bit int) bool { return flags>>bit&1 != 0 }
		rec.MovesDelays, rec.ACLs = has(flagMovesDelays), has(flagAccess)
		rec.choosing, rec.recovering = has(flagChoosing), has(flagRecovering)
		if has(flagEncrypted) {
			rec.secrets = encryptedSecrets{objstore.KeyID(r.U64()), r.Bytes()}
		}
		if has(flagTokens) {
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

// MaxFailedTopics keeps a record within the size of an item. One more stops the mirror.
const MaxFailedTopics = 128

// A FailedCopy is a copy that cannot continue the source's log. It stays as it is
// until it is deleted or the mirror is resumed. Of a Kafka source it is one partition,
// and otherwise the whole topic.
type FailedCopy struct {
	ID        wire.TopicID
	Partition int32
	Reason    string // see failures.Parse
}

// FailureOf returns nil for a partition that has not been stopped.
func (r *Record) FailureOf(id wire.PartitionID) *FailedCopy {
	stops := func(f FailedCopy) bool { return f.ID == id.Topic && (f.Partition == id.Partition || !r.FromKafka()) }
	if i := slices.IndexFunc(r.FailedCopies, stops); i >= 0 {
		return &r.FailedCopies[i]
	}
	return nil
}

// HasFailed reports whether the mirror or one of its topics has stopped.
func (r *Record) HasFailed() bool { return r.State == wire.MirrorFailed || len(r.FailedCopies) > 0 }

// MarkFailed shows the stored failures in a status.
func (r *Record) MarkFailed(partitions []wire.MirrorPartition) {
	for i := range partitions {
		p := &partitions[i]
		if f := r.FailureOf(p.ID); f != nil && f.Partition == p.ID.Partition {
			p.Fatal, p.Error = true, f.Reason
		} else if f != nil && !p.Fatal {
			p.Error = fmt.Sprintf("stopped, because partition %d has failed", f.Partition)
		}
	}
}

// Splittable reports whether the copy can go on by leaving out records of one batch.
func (f FailedCopy) Splittable() bool { return failures.Parse(f.Reason).Kind == failures.BadRecords }
