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
	// promoted by force, or that a drill has promoted from it. Their records beyond the fork are quarantined.
	Failback bool
	Access   MirrorAccess
	ACLs     bool // copy ACLs, and from Teralog also users and quotas; from version 1
}

// KafkaScheme precedes the first address of a source that speaks Kafka's protocol.
const KafkaScheme = "kafka://"

// FromKafka reports whether the source speaks Kafka's protocol.
func (s *MirrorSpec) FromKafka() bool {
	return len(s.Source) > 0 && strings.HasPrefix(s.Source[0], KafkaScheme)
}

// MirrorAccess holds a mirror's credentials. Brokers never return Password or Key.
// With OAuthBearer, User and Password are a client's id and secret at the brokers' mirror-token-url.
type MirrorAccess struct {
	User, Password string
	TLS            bool
	ServerName     string
	CA, Cert, Key  string    // PEM; without CA the brokers' system roots are trusted
	Mechanism      Mechanism // default SCRAMSHA256; for a Teralog source only OAuthBearer; from version 1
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
	MirrorAcceptGaps        // of a Kafka source
	MirrorPromoteWithoutCut // by force, with every copied record and no delayed ones
	MirrorRewind            // resumes, after quarantining the records that the source has lost
)

// AlterMirrorRequest changes a mirror of the cluster that receives it. Promotion
// and deletion continue after the response.
//
//wire:api 51 versions=0-1
//wire:since 1 Spec.ACLs Spec.Access.Mechanism
//wire:since 0 Gaps
//wire:if Gaps Action MirrorAcceptGaps
type AlterMirrorRequest struct {
	Request UUID // a repeat with the same id succeeds
	Action  MirrorAction
	Spec    MirrorSpec
	Gaps    int64 // only for MirrorAcceptGaps: the number that the mirror's status gives with them
}

func (m *AlterMirrorRequest) check(r *Reader) {
	if m.Action > MirrorRewind {
		r.Failf("mirror action %d", m.Action)
	}
}

// AlterMirrorResponse is empty.
type AlterMirrorResponse struct{}

// DescribeMirrorsRequest asks for one mirror, or without a name for all. On the
// peer listener it returns only the progress of that broker.
//
//wire:api 52 versions=0-2 memory=2
type DescribeMirrorsRequest struct {
	Name string
}

// DescribeMirrorsResponse lists mirrors by name.
//
//wire:since 1 Mirrors[].Spec.ACLs Mirrors[].Spec.Access.Mechanism
//wire:since 2 Mirrors[].Cut
type DescribeMirrorsResponse struct {
	Mirrors []MirrorStatus
}

// A MirrorStatus describes one mirror.
//
//wire:text Error
//wire:long Partitions
type MirrorStatus struct {
	Spec          MirrorSpec
	State         MirrorState
	Version       int64 // changes with the spec and the state
	SourceCluster UUID
	Forced        bool   // it was promoted without draining
	Error         string // why it failed, or what it is retrying
	Partitions    []MirrorPartition
	Cut           MirrorCut // from version 2
}

// A MirrorPartition is the progress of one partition. Unknown figures are -1.
//
//wire:text Error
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
//
//wire:api 54 memory=4
type MirrorHoldRequest struct {
	Mirror  string // unique among the mirrors of all clusters
	Topic   TopicID
	Offsets []Offset
}

// MirrorHoldResponse is empty.
type MirrorHoldResponse struct{}

// AppendTo appends the fields of version 0.
func (s *MirrorSpec) AppendTo(dst []byte) []byte { return s.append(dst) }

// Decode reads what AppendTo wrote.
func (s *MirrorSpec) Decode(r *Reader) {
	s.decode(r)
	s.ACLs, s.Access.Mechanism = false, ""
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
