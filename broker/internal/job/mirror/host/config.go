package host

import (
	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// Config connects the mirrors to their broker. No function may block.
type Config struct {
	Node        wire.NodeID
	Cluster     wire.UUID
	Work        *work.Set
	Wheel       *mem.Wheel
	Now         func() mem.Now
	Data        *dataplane.Plane
	Dirs        func() []*storage.Dir // the open ones
	Net         peernet.Caller
	Dial        Dialer
	DialKafka   KafkaDialer                              // nil: Kafka sources are refused
	Tokens      func(id, secret string) wire.TokenSource // nil: OAUTHBEARER is refused
	Logins      Logins
	Protections []string // of the configuration; see manageapi.Entries
	Tier        *tier.Tier
	Trail       *audit.Trail
	Keys        *objstore.Keyring // encrypt the stored secrets

	Erasures     func() Erasures
	Coordinators *coordinators.Set
	Store        shard.Config // of @mirrors

	Image      func() *coord.Image
	Stale      func() bool // the broker has lost touch with the controller
	Controller func() wire.NodeID
	Barrier    func(done func(error))
	Submit     Submit
	AlterACLs  func(who *admission.Caller, add, remove []wire.ACL, done func(error))
	// CallCoordinator sends a request with an empty response to the local coordinator of key.
	CallCoordinator func(kind wire.CoordinatorKind, key string, req wire.Message, done func(error))
	Tiered          bool // the broker has an object store
	// StateChanged is called on the controller when it has moved a mirror to a new state,
	// and with MirrorFailed for each topic that fails.
	StateChanged func(name string, state wire.MirrorState, failure string)
	// Overtaken is called on a partition's leader when it stores the partition's first gap,
	// or leaves out a record.
	Overtaken func(name, gap string)
	// Rewound is called when a copy has given up the offsets in [from, to), because its source lost records.
	Rewound func(name, topic string, partition int32, from, to wire.Offset)
}

// Submit has the controller decide a command.
type Submit func(coord.Command, func(coord.Result, error))

// A Dialer connects to a client listener without blocking, and calls done once.
type Dialer func(addr string, o rpc.DialOptions, done func(peernet.Conn, error))

// A KafkaDialer is a Dialer for a Kafka listener. Its connections are *kafkasource.Conn.
type KafkaDialer func(addr string, o rpc.DialOptions, topics *kafkasource.Topics, done func(peernet.Conn, error))

// Logins says how this cluster names its clients.
type Logins struct {
	Required  bool
	Passwords bool
	Subjects  bool // tls-principal = subject

	CertificateField string   // tls-principal; "" without client certificates
	Issuer           string   // oidc-issuer
	TokenSettings    []string // as in manageapi.Logins
}

// Describe returns l as a source reports it to its mirrors.
func (l Logins) Describe() manageapi.Logins {
	return manageapi.Logins{Required: l.Required, Passwords: l.Passwords, CertificateField: l.CertificateField, Issuer: l.Issuer,
		TokenSettings: l.TokenSettings}
}
