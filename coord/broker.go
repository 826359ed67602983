package coord

import (
	"strings"

	"github.com/teralog/teralog/wire"
)

// The names of a broker's listeners.
const (
	ListenerClient  = "client"
	ListenerTLS     = "tls"
	ListenerKafka   = "kafka"
	ListenerPeer    = "peer"
	ListenerReplica = "replica"
	ListenerHTTP    = "http"
)

// TenantListener returns the name of a tenant's listener.
func TenantListener(tenant string) string { return "tenant/" + tenant }

// DefaultKafkaListener is what users call ListenerKafka.
const DefaultKafkaListener = "default"

// KafkaListener returns the name under which a broker registers a Kafka listener.
func KafkaListener(name string) string {
	if name == DefaultKafkaListener {
		return ListenerKafka
	}
	return ListenerKafka + "/" + name
}

// A Listener is an advertised address.
type Listener struct{ Name, Addr string }

// KafkaName is the inverse of KafkaListener. It reports whether l is for Kafka clients.
func (l Listener) KafkaName() (string, bool) {
	if l.Name == ListenerKafka {
		return DefaultKafkaListener, true
	}
	return strings.CutPrefix(l.Name, ListenerKafka+"/")
}

// A BrokerDir is one of a broker's data directories.
type BrokerDir struct {
	ID   wire.UUID
	Path string
	// Start counts the times the directory was opened. If it has not risen since
	// the last registration, the directory was restored from a copy and its
	// replicas are not trusted. 0 skips the check.
	Start  uint64
	Failed bool
	// MetadataOnly says that the directory takes no replicas.
	MetadataOnly bool
}

// A Registration is what a broker process says about itself.
type Registration struct {
	Node               wire.NodeID
	Incarnation        wire.UUID // random for each process
	Listeners          []Listener
	Rack, Pool         string
	MinLevel, MaxLevel Level       // the feature levels it supports
	MaxHosted          int         // replicas it can hold; 0: MaxPartitions
	Dirs               []BrokerDir // the one with the metadata log first
}

// A Broker is a member of the cluster, alive or not. It is immutable.
type Broker struct {
	Registration
	Epoch    int64  // index of the entry that registered it; 0 for a founder that has not registered
	Fenced   bool   // starting or presumed dead: it is in no ISR
	Stopping bool   // shutting down: it keeps only partitions that no other replica can lead
	Draining bool   // it stays in sync, but leads only where it must and is avoided for new replicas
	Leaving  bool   // being decommissioned: it is removed once its replicas have moved
	Reason   string // why this process was last fenced; empty if it never was
}

// Addr returns the address of the named listener, or "" if there is none. b may
// be nil.
func (b *Broker) Addr(listener string) string {
	if b != nil {
		for _, l := range b.Listeners {
			if l.Name == listener {
				return l.Addr
			}
		}
	}
	return ""
}

// Active reports whether the broker may join an ISR. b may be nil.
func (b *Broker) Active() bool { return b != nil && !b.Fenced && !b.Stopping }

// Witness reports whether the broker is there only to vote, and takes no replicas. b may be nil.
func (b *Broker) Witness() bool { return b != nil && b.Pool == wire.WitnessPool }

// willing reports whether the broker should be given leadership or replicas.
func (b *Broker) willing() bool { return b.Active() && !b.Draining && !b.Leaving }

// dir returns the registered directory with that id, or nil. b may be nil.
func (b *Broker) dir(id wire.UUID) *BrokerDir {
	if b != nil {
		for n := range b.Dirs {
			if b.Dirs[n].ID == id {
				return &b.Dirs[n]
			}
		}
	}
	return nil
}

func codeRegistration(c *codec, r *Registration) {
	codeInt(c, &r.Node)
	codeUUID(c, &r.Incarnation)
	codeList(c, &r.Listeners, func(c *codec, l *Listener) {
		codeString(c, &l.Name)
		codeString(c, &l.Addr)
	})
	codeString(c, &r.Rack)
	codeString(c, &r.Pool)
	codeInt(c, &r.MinLevel)
	codeInt(c, &r.MaxLevel)
	codeInt(c, &r.MaxHosted)
	codeList(c, &r.Dirs, func(c *codec, d *BrokerDir) {
		codeUUID(c, &d.ID)
		codeString(c, &d.Path)
		codeInt(c, &d.Start)
		codeBool(c, &d.Failed)
		codeBool(c, &d.MetadataOnly)
	})
}

func codeBroker(c *codec, ref **Broker) {
	b := allocated(c, ref)
	codeRegistration(c, &b.Registration)
	codeInt(c, &b.Epoch)
	codeString(c, &b.Reason)
	for _, flag := range []*bool{&b.Fenced, &b.Stopping, &b.Draining, &b.Leaving} {
		codeBool(c, flag)
	}
}
