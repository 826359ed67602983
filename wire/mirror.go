package wire

import (
	"fmt"
	"strings"
)

// A MirrorSpec says what a mirror copies and how it reaches its source.
type MirrorSpec struct {
	Name        string
	Source      []string // client addresses of the source cluster; see FromKafka
	Topics      []string // patterns, in which * and ? are wildcards
	Groups      []string // patterns of the groups whose offsets are copied
	Rate        int64    // bytes per second on the network, for the whole mirror; 0: no limit
	Codec       Codec    // of the transfer
	Replication int16    // of new topics; 0: the target's default
	// Failback lets the mirror take over the topics from which the source was
	// promoted by force. Their records beyond the fork are quarantined.
	Failback bool
	Access   MirrorAccess
	ACLs     bool // copy the ACLs of a Kafka source; from version 1
}

// KafkaScheme precedes the first address of a source that speaks Kafka's protocol.
const KafkaScheme = "kafka://"

// FromKafka reports whether the source speaks Kafka's protocol, which needs feature level 3.
func (s *MirrorSpec) FromKafka() bool {
	return len(s.Source) > 0 && strings.HasPrefix(s.Source[0], KafkaScheme)
}

// MirrorAccess holds a mirror's credentials. Brokers never return Password or Key.
type MirrorAccess struct {
	User, Password string
	TLS            bool
	ServerName     string
	CA, Cert, Key  string    // PEM; without CA the brokers' system roots are trusted
	Mechanism      Mechanism // for a Kafka source, default SCRAMSHA256; from version 1
}

// A MirrorState is the stage of a mirror's life.
type MirrorState uint8

// The states.
const (
	MirrorRunning   MirrorState = iota
	MirrorPaused                // by an operator
	MirrorFailed                // by an error that retries do not cure
	MirrorDraining              // the source is sealed, and the rest is being copied
	MirrorResuming              // a drain was cancelled, and the source is being unsealed
	MirrorPromoting             // the topics are being made writable
	MirrorPromoted
	MirrorDeleting // like MirrorPromoting, after which the mirror is forgotten
	MirrorRemote   // another cluster's mirror, for which this one keeps tombstones
)

// String returns the state in lower case.
func (s MirrorState) String() string {
	if s > MirrorRemote {
		return fmt.Sprintf("state %d", uint8(s))
	}
	return [...]string{"running", "paused", "failed", "draining", "resuming", "promoting", "promoted", "deleting", "remote"}[s]
}

// A MirrorAction is a change of a mirror.
type MirrorAction uint8

// The actions. The first three use the whole spec, those that promote topics its name and
// topics, and the others its name.
const (
	MirrorCreate    MirrorAction = iota
	MirrorUpdate                 // replaces the spec, except for Access
	MirrorSetAccess              // replaces the whole spec
	MirrorPause
	MirrorResume
	MirrorPromote
	MirrorForcePromote
	MirrorDelete
	MirrorPromoteTopics // of a Kafka source; the other topics stay mirrored
	MirrorForcePromoteTopics
	MirrorAcceptGaps // of a Kafka source
)

// AlterMirrorRequest changes a mirror of the cluster that receives it. Promotion
// and deletion continue after the response.
type AlterMirrorRequest struct {
	Request UUID // a repeat with the same id succeeds
	Action  MirrorAction
	Spec    MirrorSpec
	Gaps    int64 // only for MirrorAcceptGaps: the number that the mirror's status gives with them
}

// AlterMirrorResponse is empty.
type AlterMirrorResponse struct{}

// DescribeMirrorsRequest asks for one mirror, or without a name for all. On the
// peer listener it returns only the progress of that broker.
type DescribeMirrorsRequest struct {
	Name string
}

// DescribeMirrorsResponse lists mirrors by name.
type DescribeMirrorsResponse struct {
	Mirrors []MirrorStatus
}

// A MirrorStatus describes one mirror.
type MirrorStatus struct {
	Spec          MirrorSpec
	State         MirrorState
	Version       int64 // changes with the spec and the state
	SourceCluster UUID
	Forced        bool   // it was promoted without draining
	Error         string // why it failed, or what it is retrying
	Partitions    []MirrorPartition
}

// A MirrorPartition is the progress of one partition. Unknown figures are -1.
type MirrorPartition struct {
	Topic       string
	ID          PartitionID
	SourceTopic TopicID
	End         Offset // copied and committed below; once Forked, where the histories part
	SourceEnd   Offset // the source's high watermark at the last contact
	LagMillis   int64  // for how long the copy may have been incomplete
	Drained     bool   // the source will never have more
	Forked      bool   // the promotion of the partition is committed
	Fatal       bool   // Error stops the mirror
	Error       string
}

// MirrorHoldRequest makes a source keep the tombstones and transaction markers of
// a compacted topic from each partition's offset on, until the same mirror sends
// other offsets. No offsets release the hold.
type MirrorHoldRequest struct {
	Mirror  string // unique among the mirrors of all clusters
	Topic   TopicID
	Offsets []Offset
}

// MirrorHoldResponse is empty.
type MirrorHoldResponse struct{}

// AppendTo appends the fields of version 0.
func (s *MirrorSpec) AppendTo(dst []byte) []byte {
	dst = appendStrings(appendStrings(appendStrings(AppendString(dst, s.Name), s.Source), s.Topics), s.Groups)
	dst = AppendBool(Append16(Append8(Append64(dst, s.Rate), s.Codec), s.Replication), s.Failback)
	a := &s.Access
	dst = AppendString(AppendBool(AppendString(AppendString(dst, a.User), a.Password), a.TLS), a.ServerName)
	return AppendString(AppendString(AppendString(dst, a.CA), a.Cert), a.Key)
}

// Decode reads what AppendTo wrote.
func (s *MirrorSpec) Decode(r *Reader) {
	s.Name, s.Source, s.Topics, s.Groups = r.String(), readStrings(r, s.Source), readStrings(r, s.Topics), readStrings(r, s.Groups)
	s.Rate, s.Codec, s.Replication, s.Failback = r.I64(), Codec(r.U8()), r.I16(), r.Bool()
	s.Access, s.ACLs = MirrorAccess{r.String(), r.String(), r.Bool(), r.String(), r.String(), r.String(), r.String(), ""}, false
}

func (s *MirrorSpec) appendKafka(dst []byte) []byte {
	return AppendString(AppendBool(dst, s.ACLs), string(s.Access.Mechanism))
}

func (s *MirrorSpec) decodeKafka(r *Reader) {
	s.ACLs, s.Access.Mechanism = r.Bool(), Mechanism(r.String())
}

func (*AlterMirrorRequest) API() API { return APIAlterMirror }

func (m *AlterMirrorRequest) AppendTo(dst []byte, v Version) []byte {
	if dst = m.Spec.AppendTo(Append8(append(dst, m.Request[:]...), m.Action)); v >= 1 {
		dst = m.Spec.appendKafka(dst)
	}
	if m.Action == MirrorAcceptGaps {
		dst = Append64(dst, m.Gaps)
	}
	return dst
}

func (m *AlterMirrorRequest) Decode(r *Reader, v Version) {
	if m.Request, m.Action = r.UUID(), MirrorAction(r.U8()); m.Action > MirrorAcceptGaps {
		r.Failf("mirror action %d", m.Action)
	}
	if m.Spec.Decode(r); v >= 1 {
		m.Spec.decodeKafka(r)
	}
	if m.Gaps = 0; m.Action == MirrorAcceptGaps {
		m.Gaps = r.I64()
	}
}

func (*AlterMirrorResponse) API() API                              { return APIAlterMirror }
func (*AlterMirrorResponse) AppendTo(dst []byte, _ Version) []byte { return dst }
func (*AlterMirrorResponse) Decode(*Reader, Version)               {}

func (*DescribeMirrorsRequest) API() API { return APIDescribeMirrors }

func (m *DescribeMirrorsRequest) AppendTo(dst []byte, _ Version) []byte {
	return AppendString(dst, m.Name)
}

func (m *DescribeMirrorsRequest) Decode(r *Reader, _ Version) { m.Name = r.String() }

func (*DescribeMirrorsResponse) API() API { return APIDescribeMirrors }

func (m *DescribeMirrorsResponse) AppendTo(dst []byte, v Version) []byte {
	dst = appendSlice(dst, m.Mirrors)
	for i := 0; v >= 1 && i < len(m.Mirrors); i++ {
		dst = m.Mirrors[i].Spec.appendKafka(dst)
	}
	return dst
}

func (m *DescribeMirrorsResponse) Decode(r *Reader, v Version) {
	m.Mirrors = readSlice(r, m.Mirrors)
	for i := 0; v >= 1 && i < len(m.Mirrors); i++ {
		m.Mirrors[i].Spec.decodeKafka(r)
	}
}

func (*MirrorStatus) least() int { return 51 }

func (s *MirrorStatus) append(dst []byte) []byte {
	dst = append(Append64(Append8(s.Spec.AppendTo(dst), s.State), s.Version), s.SourceCluster[:]...)
	return appendSlice(AppendText(AppendBool(dst, s.Forced), s.Error), s.Partitions)
}

func (s *MirrorStatus) decode(r *Reader) {
	s.Spec.Decode(r)
	s.State, s.Version, s.SourceCluster, s.Forced, s.Error = MirrorState(r.U8()), r.I64(), r.UUID(), r.Bool(), r.String()
	s.Partitions = readSlice(r, s.Partitions)
}

func (*MirrorPartition) least() int { return 49 }

func (p *MirrorPartition) append(dst []byte) []byte {
	dst = Append64(p.ID.append(AppendString(dst, p.Topic)), p.SourceTopic)
	dst = Append64(Append64(Append64(dst, p.End), p.SourceEnd), p.LagMillis)
	return AppendText(AppendBool(AppendBool(AppendBool(dst, p.Drained), p.Forked), p.Fatal), p.Error)
}

func (p *MirrorPartition) decode(r *Reader) {
	p.Topic = r.String()
	p.ID.decode(r)
	p.SourceTopic, p.End, p.SourceEnd, p.LagMillis = TopicID(r.U64()), Offset(r.I64()), Offset(r.I64()), r.I64()
	p.Drained, p.Forked, p.Fatal, p.Error = r.Bool(), r.Bool(), r.Bool(), r.String()
}

func (*MirrorHoldRequest) API() API { return APIMirrorHold }

func (m *MirrorHoldRequest) AppendTo(dst []byte, _ Version) []byte {
	return appendMirrorOffsets(Append64(AppendString(dst, m.Mirror), m.Topic), m.Offsets)
}

func (m *MirrorHoldRequest) Decode(r *Reader, _ Version) {
	m.Mirror, m.Topic, m.Offsets = r.String(), TopicID(r.U64()), readMirrorOffsets(r, m.Offsets)
}

func (*MirrorHoldResponse) API() API                              { return APIMirrorHold }
func (*MirrorHoldResponse) AppendTo(dst []byte, _ Version) []byte { return dst }
func (*MirrorHoldResponse) Decode(*Reader, Version)               {}

func appendMirrorOffsets(dst []byte, offsets []Offset) []byte {
	dst = AppendCount(dst, len(offsets))
	for _, o := range offsets {
		dst = Append64(dst, o)
	}
	return dst
}

func readMirrorOffsets(r *Reader, offsets []Offset) []Offset {
	offsets = offsets[:0]
	for range arrayLen(r, 8) {
		offsets = append(offsets, Offset(r.I64()))
	}
	return offsets
}

// Lag returns the total lag in records and the greatest in milliseconds; -1 if
// that of a partition is unknown.
func (s *MirrorStatus) Lag() (records, millis int64) {
	for _, p := range s.Partitions {
		switch {
		case p.Forked:
		case p.SourceEnd < 0 || p.End < 0 || p.LagMillis < 0:
			return -1, -1
		default:
			records, millis = records+int64(max(p.SourceEnd-p.End, 0)), max(millis, p.LagMillis)
		}
	}
	return records, millis
}

// Problem returns Error or the first partition's error; "" if there is none.
func (s *MirrorStatus) Problem() string {
	for _, p := range s.Partitions {
		if s.Error == "" && p.Error != "" {
			return fmt.Sprintf("%s/%d: %s", p.Topic, p.ID.Partition, p.Error)
		}
	}
	return s.Error
}
