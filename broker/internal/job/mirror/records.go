package mirror

import (
	"cmp"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Tables of the metadata.
const (
	mirrorsTable = "mirrors"       // records by mirror name
	linksTable   = "mirror.topics" // links by topic name
	holdsTable   = cut.HoldsTable  // on a source: offsets by "topic id/mirror"
	aclsTable    = "mirror.acls"   // the rules that mirrors have added, by "mirror/rule"
	splitsTable  = "mirror.splits" // by "topic id/partition": the offsets of batches that may be split; level 4
	gapsTable    = "mirror.gaps"   // gaps by "topic id/partition"
)

// A record is the stored state of a mirror.
type record struct {
	wire.MirrorSpec
	id      wire.UUID // of the request that created it
	cluster wire.UUID // the source
	state   wire.MirrorState
	forced  bool
	failure string
	version int64 // of the item

	// These end the item, where brokers of level 2 do not read.
	movesDelays bool     // the promotion has yet to move delayed records
	only        []string // patterns of the topics being promoted; nil: all
	failed      []failedCopy

	choosing, landing bool // the stages of a promotion that belong to the keeper; level 4

	secrets encryptedSecrets // in place of those in Access; level 4
}

// op stores r unless it has changed since it was read.
func (r record) op() coord.Op {
	b := append(append(r.AppendTo(nil), r.id[:]...), r.cluster[:]...)
	b = wire.AppendText(wire.AppendBool(wire.Append8(b, r.state), r.forced), r.failure)
	b = wire.Append8(b, r.flags())
	if r.secrets.key != 0 {
		b = wire.AppendBytes(wire.Append64(b, r.secrets.key), r.secrets.data)
	}
	if r.FromKafka() { // level 3
		b = wire.AppendCount(wire.AppendString(wire.AppendBool(b, r.ACLs), string(r.Access.Mechanism)), len(r.only))
		for _, pattern := range r.only {
			b = wire.AppendString(b, pattern)
		}
	}
	for _, f := range r.failed {
		b = wire.AppendText(wire.Append32(wire.Append64(b, f.id), f.partition), f.reason)
	}
	return coord.Op{Table: mirrorsTable, Key: r.Name, Value: b, Expect: r.version}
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

func (r record) flags() (flags uint8) {
	if r.movesDelays {
		flags |= flagMovesDelays
	}
	if r.ACLs && !r.FromKafka() {
		flags |= flagAccess
	}
	if r.choosing {
		flags |= flagChoosing
	}
	if r.landing {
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

func readRecord(item coord.Item) (rec record) {
	r := wire.NewReader(item.Value)
	rec.Decode(r)
	rec.id, rec.cluster, rec.state, rec.forced, rec.failure = r.UUID(), r.UUID(), wire.MirrorState(r.U8()), r.Bool(), r.String()
	if r.Left() > 0 {
		flags := r.U8()
		rec.movesDelays, rec.ACLs = flags&flagMovesDelays != 0, flags&flagAccess != 0
		rec.choosing, rec.landing = flags&flagChoosing != 0, flags&flagLanding != 0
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
			rec.only = append(rec.only, r.String())
		}
	}
	for r.Err() == nil && r.Left() > 0 {
		rec.failed = append(rec.failed, failedCopy{wire.TopicID(r.U64()), r.I32(), r.String()})
	}
	rec.version = item.Version
	return rec
}

func (r record) pulls() bool {
	return r.state == wire.MirrorRunning || r.state == wire.MirrorDraining || r.state == wire.MirrorResuming
}

func (r record) forks() bool {
	return r.state == wire.MirrorPromoting || r.state == wire.MirrorDeleting
}

// promotes reports whether a promotion under way, or a later one of all topics, includes a topic.
func (r record) promotes(topic string) bool { return r.only == nil || cut.MatchesTopic(r.only, topic) }

// A link ties a local topic to the source topic of the same name.
type link struct {
	mirror string
	source wire.TopicID
	starts []wire.Offset // until the promotion: the source's first offsets when the link was made
	local  wire.TopicID  // set by the promotion, like forks
	forks  []wire.Offset // by partition

	voidsDelays delay.Void // stored in place of local, since no user's topic has so low an id; level 4

	topic *coord.Topic // not stored
}

func (l link) promoted() bool { return l.local != 0 }

func (l link) op(topic string) coord.Op {
	local := cmp.Or(l.local, wire.TopicID(l.voidsDelays))
	b := wire.Append64(wire.Append64(wire.AppendString(nil, l.mirror), l.source), local)
	offsets := l.starts
	if l.promoted() {
		offsets = l.forks
	}
	return coord.Op{Table: linksTable, Key: topic, Value: appendOffsets(b, offsets)}
}

// readLink returns false if the link's topic has been deleted.
func readLink(image *coord.Image, item coord.Item) (l link, ok bool) {
	r := wire.NewReader(item.Value)
	l = link{mirror: r.String(), source: wire.TopicID(r.U64()), local: wire.TopicID(r.U64()), topic: image.Topic(item.Key)}
	if l.local < wire.FirstUserTopic {
		l.local, l.voidsDelays = 0, delay.Void(l.local)
	}
	if l.promoted() {
		l.forks = readOffsets(r)
	} else {
		l.starts = readOffsets(r)
	}
	return l, l.topic != nil && (l.topic.ID == l.local || !l.promoted() && l.topic.Config.Mirror == coord.MirrorTarget)
}

// linksOf returns a mirror's topics by name.
func linksOf(image *coord.Image, mirror string) (all []link) {
	for item := range image.Items(linksTable, "") {
		if l, ok := readLink(image, item); ok && l.mirror == mirror {
			all = append(all, l)
		}
	}
	return all
}

func appendOffsets(b []byte, offsets []wire.Offset) []byte {
	for _, o := range offsets {
		b = wire.AppendVarint(b, int64(o))
	}
	return b
}

func readOffsets(r *wire.Reader) (offsets []wire.Offset) {
	for r.Err() == nil && r.Left() > 0 {
		offsets = append(offsets, wire.Offset(r.Varint()))
	}
	return offsets
}

// linkOf returns a topic's link if it belongs to that mirror.
func linkOf(image *coord.Image, mirror, topic string) (link, bool) {
	item, _ := image.Get(linksTable, topic)
	l, ok := readLink(image, item)
	return l, ok && l.mirror == mirror
}
