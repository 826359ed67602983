package broker

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/config"
	"github.com/teralog/teralog/broker/internal/cluster/liveness"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// A Config says where a broker keeps its files, where it listens and how much
// it may hold. DefaultConfig gives a complete one; every field but From has a key of
// the same meaning in the configuration file, a flag and an environment
// variable, see Keys.
type Config struct {
	DataDirs         []string    // the first holds the metadata log, unless MetadataDir does
	MetadataDir      string      // for the metadata log and nothing else; empty: the first of DataDirs
	LostDirs         []wire.UUID // ids of data directories that will not come back: empty ones may take their place
	UpgradeData      bool        // raise data of an earlier release to the lowest feature level that this one runs at
	Listen           string      // host:port for plaintext; port 0 picks a free one; empty: none
	Advertise        string      // address told to clients; empty: the one listened on
	TLSListen        string      // host:port for TLS; empty: none
	TLSAdvertise     string      // what Advertise is for those who came by TLS
	TLSCert          string      // a path or credential:NAME, of PEM, like the two below
	TLSKey           string
	TLSClientCA      string // whose certificates clients must present; empty: they need none
	PeerCA           string // whose certificates the nodes show each other; empty: they talk in plaintext
	HTTP             string // host:port of the operator's view; empty: none
	HTTPPprof        bool   // profiles are served there, too, if the program imports net/http/pprof
	HTTPRecords      string // who may see records there: logins (or empty), local, on or off
	HTTPActions      string // who may change things there: logins (or empty), local or off
	Node             wire.NodeID
	PeerListen       string     // host:port for the other nodes; empty: this node's address in Peers
	Peers            []PeerAddr // all nodes that keep the metadata, this one included, by number; none: this one alone
	PeerAdvertise    string     // peer address told to other brokers; empty: the one in Peers, or PeerListen
	Join             string     // peer address of any member, for a broker that is not in Peers
	ReplicaListen    string     // host:port for replication; empty: it shares the peer listener
	ReplicaAdvertise string     // what PeerAdvertise is for ReplicaListen
	Rack             string     // failure domain; replicas are spread over racks
	Pool             string     // the broker pool that topics can ask for
	Witness          bool       // vote on the metadata, and hold no replicas
	Tenants          []Tenant   // each with a listener of its own
	MaxConnections   int
	AcceptRate       int           // connections accepted a second; 0: as many as come
	Memory           int64         // bytes of requests held at once over all connections
	ConnMemory       int64         // of it, by one connection
	Connection       Rates         // of each connection
	Tenant           Rates         // of all connections by one listener together
	Topic            Rates         // of each topic on this node, unless its settings say otherwise
	CreateRate       int           // partitions made a second, for all clients together; 0: no bound
	IdleTimeout      time.Duration // a connection with nothing in flight for this long is closed
	DrainTimeout     time.Duration // how long a stop waits for requests in flight
	GroupRetention   time.Duration // how long a consumer group without members or commits is kept; 0: 30 days
	TxnMaxTimeout    time.Duration // the longest time-out that a transactional producer may ask for; 0: 1 hour
	Reserve          int64         // bytes kept allocated in each data directory for work that must go on when it is full
	Journal          int64         // bytes that each data directory's journal may grow to; 0: there is none
	Flushers         int           // fdatasync calls at once in each data directory
	HealAfter        time.Duration // after which the controller replaces a broker that is gone; 0: never
	FailureTimeout   time.Duration // without heartbeats, after which another broker counts as failed; 0: 1 s
	FlushSlow        time.Duration // a flush that takes longer makes its directory slow, an event
	FlushLost        time.Duration // a flush that takes longer takes its directory offline
	DirtyLimit       int64         // bytes of a data directory that may wait for its disk; 0: any number
	CatchUpRate      int64         // bytes a second read from each disk for readers far behind, while others produce; 0: unlimited
	ScrubRate        int64         // bytes a second that each data directory's scrub reads; 0: there is none
	ScrubEvery       time.Duration // its passes begin at most so often
	DiskSlow         time.Duration // while an append or flush takes longer nothing is produced to its directory
	Disk             Marks
	ReadWorkers      int    // concurrent disk reads per data directory; 0: 2
	ReplicaFetchers  int    // connections to each leader for each data directory; 0: enough for the cores
	SkipClientProbes bool   // do not check that other brokers' client ports accept connections
	KeepSlowBrokers  bool   // report a slow broker, but demote it only once it is drained
	LockMemory       bool   // lock the executable in memory
	LogLevel         string // debug, info, warn or error
	IgnoreOverrides  bool   // disregard the settings that are stored in the cluster

	KafkaListen     string // host:port for Kafka clients; empty: none
	KafkaAdvertise  string // address given to them; empty: derived from KafkaListen
	KafkaTLS        bool   // KafkaListen uses TLSCert, TLSKey and TLSClientCA
	KafkaAutoCreate bool   // their metadata requests may create topics
	KafkaPartitions int    // of a topic that they create without a count; 0: 1

	KafkaListeners []KafkaListener // besides that of KafkaListen

	Auth              string  // scram, cert or none; empty: like none, but other hosts are not served
	AdminPasswordFile string  // read only while the user admin does not exist
	AllowInsecureAuth bool    // accept Auth with plaintext listeners
	TLSPrincipal      string  // certificate field that names the user: cn (or empty), subject, dns, uri or none
	HTTPTLS           bool    // serve HTTP over TLS
	Audit             bool    // keep an audit trail even without Auth
	TraceEndpoint     string  // OTLP/HTTP collector; empty: no tracing
	TraceHeadersFile  string  // HTTP headers for the collector
	TraceSample       float64 // share of requests traced

	SchemaRegistry             string // URL of the registry with which the console decodes records; empty: none
	SchemaRegistryUser         string
	SchemaRegistryPasswordFile string
	SchemaRegistryCA           string // PEM file; empty: the system's CAs
	SchemaRegistryCert         string // PEM file of a client certificate
	SchemaRegistryKey          string

	OIDCIssuer           string // of the tokens that may log in; empty: none may
	OIDCAudience         string
	OIDCUserClaim        string // empty: sub
	OIDCRolesClaim       string // empty: tokens grant no roles
	OIDCCA               string // PEM file of the CAs of OIDCIssuer and MirrorTokenURL; empty: the system's
	OIDCClientID         string // of the console; empty: browsers do not log in at the issuer
	OIDCClientSecretFile string
	OIDCScope            string // that the console requests besides openid
	OIDCAudienceClaim    string // empty: aud
	OIDCTokenFile        string // with a token for reading OIDCIssuer's keys; empty: they are public

	// A second issuer, whose users and roles begin with "service:". The fields are like those above.
	OIDCServiceIssuer        string
	OIDCServiceAudience      string
	OIDCServiceAudienceClaim string
	OIDCServiceUserClaim     string
	OIDCServiceRolesClaim    string
	OIDCServiceCA            string
	OIDCServiceTokenFile     string
	MirrorTokenURL           string // where mirrors get their tokens
	MirrorTokenScope         string

	// From says where settings come from, by key: the line of a file, a
	// variable, a flag. Those that are missing are as the code that made the
	// Config left them.
	From map[string]string

	PurgeWithin      time.Duration // in which deleted records leave the files; 0: only on request
	CompactionRate   int64         // bytes read and written per second and data directory; 0: unlimited
	CompactionMemory int64         // for keys, per data directory; 0: 64 MiB

	TierURL         string // the object store of tiered topics; "": none
	TierEndpoint    string
	TierRegion      string
	TierAddressing  string // auto, path or virtual
	TierCredentials string // auto, container or instance
	TierCache       int64  // bytes of memory for remote reads; 0: 128 MiB
	TierUploads     int    // partitions that upload at once; 0: 4

	BackupRoot     string // the URL under which all backups must be; "": any, for superusers or on loopback; "none": no backups
	BackupEndpoint string // "": TierEndpoint
	BackupRegion   string // "": TierRegion

	StoreKeyFile     string // the keys of tiered data, backups and mirrors' secrets; "": no encryption
	StoreRefusePlain bool   // read no object that is not encrypted
}

// DefaultConfig is what `teralog serve` runs with when nothing is configured, before
// that command sizes Memory, TierCache, Journal and ReadWorkers for its host.
// It listens on loopback only, since logins are off.
func DefaultConfig() Config {
	return Config{
		DataDirs:        []string{"teralog-data"},
		Listen:          "127.0.0.1:7400",
		HTTPRecords:     "logins",
		HTTPActions:     "logins",
		Node:            1,
		MaxConnections:  20_000,
		AcceptRate:      5_000,
		Memory:          defaultMemory,
		ConnMemory:      64 << 20,
		IdleTimeout:     10 * time.Minute,
		TxnMaxTimeout:   time.Hour,
		GroupRetention:  30 * 24 * time.Hour,
		DrainTimeout:    30 * time.Second,
		Journal:         64 << 20,
		Reserve:         64 << 20,
		Flushers:        16,
		FlushSlow:       time.Second,
		FlushLost:       30 * time.Second,
		DiskSlow:        5 * time.Second,
		Disk:            Marks{Warn: 85, Refuse: 92, Protect: 97},
		DirtyLimit:      2 << 30,
		CatchUpRate:     512 << 20,
		ScrubRate:       16 << 20,
		ScrubEvery:      24 * time.Hour,
		ReadWorkers:     defaultReadWorkers,
		FailureTimeout:  liveness.MinTimeout,
		KafkaPartitions: 1,
		TLSPrincipal:    "cn",
		OIDCUserClaim:   "sub",
		OIDCRolesClaim:  "roles",

		OIDCAudienceClaim:        "aud",
		OIDCServiceAudienceClaim: "aud",
		OIDCServiceUserClaim:     "sub",
		OIDCServiceRolesClaim:    "roles",

		TraceSample: 0.01,
		LogLevel:    "info",

		PurgeWithin:      10 * time.Minute,
		CompactionRate:   256 << 20,
		CompactionMemory: 64 << 20,
		TierAddressing:   "auto",
		TierCredentials:  "auto",
		TierCache:        defaultTierCache,
		TierUploads:      defaultTierUploads,
	}
}

// Check returns an error if settings that are each right do not fit together.
func (c *Config) Check() error {
	if _, err := c.tierStore(nil, nil, nil); err != nil {
		return err
	}
	if err := c.checkBackups(); err != nil {
		return err
	}
	mine := slices.ContainsFunc(c.Peers, func(p PeerAddr) bool { return p.Node == c.Node })
	switch {
	case slices.Contains(c.DataDirs, c.MetadataDir):
		return fmt.Errorf("metadata-dir %s is in data-dir too; name it in one of them", c.MetadataDir)
	case len(c.Peers) > 0 && !mine && c.PeerListen == "":
		return fmt.Errorf("peers (%s) do not name this node, which is %d; a broker that is not a founding voter needs peer-listen", joinPeers(c.Peers), c.Node)
	case c.Join != "" && len(c.Peers) > 0:
		return fmt.Errorf("join and peers exclude each other: peers founds a cluster, join adds a broker to one")
	case c.Join+c.PeerAdvertise+c.ReplicaListen != "" && !c.clustered():
		return fmt.Errorf("join, peer-advertise and replica-listen require peer-listen")
	case c.Witness && (c.Rack == "" || c.Pool != "" || c.Join == "" && len(c.Peers) < 2):
		return fmt.Errorf("witness requires a rack of its own and either peers or join, and excludes pool")
	case c.ReplicaAdvertise != "" && c.ReplicaListen == "":
		return fmt.Errorf("replica-advertise requires replica-listen")
	case c.HTTPPprof && !config.IsLoopback(c.HTTP):
		return fmt.Errorf("http-pprof: http is %q; profiles are served on a loopback address only, such as 127.0.0.1:7480", c.HTTP)
	case c.TLSListen == "" && slices.ContainsFunc(c.Tenants, func(t Tenant) bool { return t.TLS }):
		return fmt.Errorf("tenant TLS requires tls-listen")
	case c.TxnMaxTimeout > txn.IDRetention:
		return fmt.Errorf("txn-max-timeout %v is above the limit of %v", c.TxnMaxTimeout, txn.IDRetention)
	case c.FailureTimeout > liveness.MaxTimeout:
		return fmt.Errorf("failure-timeout %v is above the limit of %v", c.FailureTimeout, liveness.MaxTimeout)
	case c.ConnMemory > c.Memory:
		return fmt.Errorf("connection-memory %s is more than memory, %s", units.FormatSize(c.ConnMemory), units.FormatSize(c.Memory))
	}
	return cmp.Or(c.checkWatermarks(), c.checkKafkaListeners(), c.checkListeners(), c.checkSecurity(), c.registrySettings().Check())
}

func (c *Config) checkWatermarks() error {
	if c.Disk.Warn > c.Disk.Refuse || c.Disk.Refuse > c.Disk.Protect {
		return fmt.Errorf("disk-warn %d, disk-refuse %d and disk-protect %d must be in ascending order", c.Disk.Warn, c.Disk.Refuse, c.Disk.Protect)
	}
	return nil
}

// checkListeners sees that nobody believes in encryption that is not there.
func (c *Config) checkListeners() error {
	kafka := c.kafkaListeners()
	kafkaUsesCert := slices.ContainsFunc(kafka, func(l KafkaListener) bool { return l.TLS && l.Cert == "" })
	kafkaUsesCA := slices.ContainsFunc(kafka, func(l KafkaListener) bool { return l.ClientCA == "" && l.clientCA(c) != "" })
	switch {
	case c.Listen == "" && c.TLSListen == "":
		return fmt.Errorf("set listen or tls-listen, or no client can connect")
	case c.Listen == "" && c.Advertise != "":
		return fmt.Errorf("advertise without listen; for TLS clients set tls-advertise")
	case c.PeerCA != "" && !c.clustered():
		return fmt.Errorf("peer-ca without peers: a single broker has no peer connections")
	case c.TLSListen+c.PeerCA != "" && (c.TLSCert == "" || c.TLSKey == ""):
		return fmt.Errorf("tls-listen and peer-ca need tls-cert and tls-key")
	case c.KafkaListen == "" && (c.KafkaTLS || c.KafkaAdvertise != ""):
		return fmt.Errorf("kafka-tls and kafka-advertise require kafka-listen")
	case c.KafkaTLS && (c.TLSCert == "" || c.TLSKey == ""):
		return fmt.Errorf("kafka-tls requires tls-cert and tls-key")
	case c.TLSListen == "" && (c.TLSAdvertise != "" || c.TLSClientCA != "" && !kafkaUsesCA), !kafkaUsesCert && !c.HTTPTLS && c.TLSListen+c.PeerCA == "" && c.TLSCert+c.TLSKey != "":
		return fmt.Errorf("TLS settings without tls-listen: nothing would be encrypted")
	}
	return nil
}

// Rates are limits per second on requests, and on the bytes of requests and
// fetched batches. Zero means unlimited.
type Rates struct {
	Bytes    int64
	Requests int
}

// A Tenant is a listener whose clients share a quota.
type Tenant struct {
	Name      string
	Listen    string // host:port; port 0 picks a free one
	Advertise string // address given to its clients; empty: derived from Listen
	TLS       bool   // use the certificate of tls-listen
	Rates     Rates  // zero fields default to Config.Tenant
}

// Marks are disk watermarks, in per cent of the file system. 100 disables one.
type Marks struct {
	Warn    int // an event is logged
	Refuse  int // produce requests are refused
	Protect int // only reads, trims and deletions are served
}
