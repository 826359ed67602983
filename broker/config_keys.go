package broker

import (
	"fmt"
	"strconv"
	"time"

	"github.com/teralog/teralog/broker/internal/base/config"
	"github.com/teralog/teralog/broker/internal/base/trace"
	"github.com/teralog/teralog/broker/internal/cluster/liveness"
	"github.com/teralog/teralog/wire"
)

// A Key is one configuration setting: its name in the file and as a flag, and
// one line on what it means.
type Key struct {
	Name, Doc string
	// Secret says that the value is shown to nobody, and is taken from a file
	// only: others see a command line, and an environment is handed on.
	Secret bool

	set                    func(*Config, string) error
	get                    func(*Config) string
	boolean, raw, repeated bool // see config.Setting
}

// Default returns the value k has when nothing sets it.
func (k Key) Default() string {
	c := DefaultConfig()
	return k.get(&c)
}

// Keys lists every setting, in the order in which help prints them.
var Keys = []Key{
	keepQuotes(bind("data-dir", "up to 64 data directories, separated by commas; the first also holds the metadata", func(c *Config) *[]string { return &c.DataDirs }, config.DataDirs, joinList)),
	keepQuotes(bind("metadata-dir", "a separate directory for the metadata; set it before the first start", func(c *Config) *string { return &c.MetadataDir }, config.DataDir, verbatim)),
	bind("lost-dirs", "ids of permanently lost data directories, separated by commas; empty directories may replace them", func(c *Config) *[]wire.UUID { return &c.LostDirs }, parseUUIDs, joinList),
	toggle("upgrade-data", "upgrade data from below feature level 6, after all brokers have stopped; no effect on newer data", func(c *Config) *bool { return &c.UpgradeData }),
	optionalAddr("listen", "address for plaintext clients; port 0 picks a free port; empty: off", func(c *Config) *string { return &c.Listen }),
	optionalAddr("advertise", "address given to plaintext clients; empty: derived from listen", func(c *Config) *string { return &c.Advertise }),
	optionalAddr("tls-listen", "address for clients using TLS 1.2 or later; empty: off", func(c *Config) *string { return &c.TLSListen }),
	optionalAddr("tls-advertise", "address given to TLS clients; empty: derived from tls-listen and the certificate", func(c *Config) *string { return &c.TLSAdvertise }),
	filePath("tls-cert", "certificate chain: a PEM file or a systemd credential:NAME; reloaded on SIGHUP", func(c *Config) *string { return &c.TLSCert }),
	filePath("tls-key", "private key of tls-cert; must not be accessible to other users", func(c *Config) *string { return &c.TLSKey }),
	filePath("tls-client-ca", "require client certificates signed by these authorities; empty: not required", func(c *Config) *string { return &c.TLSClientCA }),
	optionalAddr("kafka-listen", "address for Kafka clients; empty: off", func(c *Config) *string { return &c.KafkaListen }),
	optionalAddr("kafka-advertise", "address given to Kafka clients; empty: derived from kafka-listen", func(c *Config) *string { return &c.KafkaAdvertise }),
	toggle("kafka-tls", "use TLS on kafka-listen, with tls-cert, tls-key and tls-client-ca", func(c *Config) *bool { return &c.KafkaTLS }),
	repeatable(key("kafka-listener", "a further Kafka listener; repeat it, or separate several by semicolons: NAME listen=host:port [advertise=host:port] [tls=true] "+
		"[cert=FILE key=FILE] [client-ca=FILE] [client-certs=MODE] [cert-login=BOOL] [sasl=LIST] [anonymous=true] [allow-insecure-auth=true]",
		setKafkaListeners, joinKafkaListeners)),
	toggle("kafka-auto-create", "create a missing topic when a Kafka client asks for it", func(c *Config) *bool { return &c.KafkaAutoCreate }),
	count("kafka-partitions", "partitions of a topic that a Kafka client creates without a count", 1, 10_000, func(c *Config) *int { return &c.KafkaPartitions }),
	optionalAddr("http", "address for the console, /metrics, /healthz, /readyz, /events, /recovery and /config; empty: off",
		func(c *Config) *string { return &c.HTTP }),
	toggle("http-pprof", "serve profiles at /debug/pprof/; requires a loopback http address", func(c *Config) *bool { return &c.HTTPPprof }),
	choice("http-actions", "who may append and change things over HTTP: logins (users, within their ACLs), local (without auth, also anyone on loopback, as in teralog dev) or off",
		func(c *Config) *string { return &c.HTTPActions }, "logins", "local", "off"),
	choice("http-records", "who may read records over HTTP: logins (users, within their ACLs), local (only on loopback, there also without auth, as in teralog dev), on (without auth, anyone) or off",
		func(c *Config) *string { return &c.HTTPRecords }, "logins", "local", "on", "off"),
	text("schema-registry", "URL of the schema registry with which the console shows Avro, Protobuf and JSON Schema records as JSON; empty: none", func(c *Config) *string { return &c.SchemaRegistry }),
	text("schema-registry-user", "user to log in as at schema-registry", func(c *Config) *string { return &c.SchemaRegistryUser }),
	filePath("schema-registry-password-file", "file with the password of schema-registry-user; must not be accessible to other users", func(c *Config) *string { return &c.SchemaRegistryPasswordFile }),
	filePath("schema-registry-ca", "PEM file of the CAs of schema-registry; empty: the system's", func(c *Config) *string { return &c.SchemaRegistryCA }),
	filePath("schema-registry-cert", "PEM file of a client certificate for schema-registry", func(c *Config) *string { return &c.SchemaRegistryCert }),
	filePath("schema-registry-key", "private key of schema-registry-cert; must not be accessible to other users", func(c *Config) *string { return &c.SchemaRegistryKey }),
	key("node", "this broker's node number, from 1", setNode, func(c *Config) string { return strconv.Itoa(int(c.Node)) }),
	key("peers", "the founding brokers, including this one, as 1@host:port,2@host:port; empty: a single broker", setPeers,
		func(c *Config) string { return joinPeers(c.Peers) }),
	optionalAddr("peer-listen", "address for other brokers; empty: this broker's entry in peers", func(c *Config) *string { return &c.PeerListen }),
	optionalAddr("peer-advertise", "peer address told to other brokers, where it differs from peer-listen", func(c *Config) *string { return &c.PeerAdvertise }),
	optionalAddr("join", "peer address of any member of the cluster that this broker is to join", func(c *Config) *string { return &c.Join }),
	optionalAddr("replica-listen", "address for replication traffic; empty: it shares the peer listener", func(c *Config) *string { return &c.ReplicaListen }),
	optionalAddr("replica-advertise", "replication address told to other brokers, where it differs from replica-listen", func(c *Config) *string { return &c.ReplicaAdvertise }),
	text("rack", "failure domain of this broker; the replicas of a partition are spread over racks", func(c *Config) *string { return &c.Rack }),
	text("pool", "pool of this broker; a topic with the pool setting uses only brokers of that pool", func(c *Config) *string { return &c.Pool }),
	toggle("witness", "hold no replicas, and only vote on the metadata: the tie-breaker between two sites, in a rack of its own", func(c *Config) *bool { return &c.Witness }),
	key("tenants", "listeners whose clients share a quota, separated by commas: name@host:port [tls] [bytes=SIZE] [requests=COUNT] [advertise=host:port]",
		setTenants, func(c *Config) string { return joinTenants(c.Tenants) }),
	filePath("peer-ca", "require mutual TLS between brokers, with certificates signed by these authorities; empty: plaintext", func(c *Config) *string { return &c.PeerCA }),
	count("max-connections", "maximum number of client connections", 1, 1_000_000, func(c *Config) *int { return &c.MaxConnections }),
	count("accept-rate", "connections accepted per second; 0: unlimited", 0, 1_000_000, func(c *Config) *int { return &c.AcceptRate }),
	size("memory", "memory for all requests in flight; fetch responses get half as much again; sized for the host unless set", 32<<20, 1<<40, func(c *Config) *int64 { return &c.Memory }),
	size("connection-memory", "memory for one connection's requests in flight", 1<<20, 1<<40, func(c *Config) *int64 { return &c.ConnMemory }),
	bytesRate("connection-bytes", "bytes per second produced and fetched by one connection", func(c *Config) *Rates { return &c.Connection }),
	requestRate("connection-requests", "requests per second of one connection", func(c *Config) *Rates { return &c.Connection }),
	bytesRate("tenant-bytes", "default bytes per second produced and fetched by one tenant", func(c *Config) *Rates { return &c.Tenant }),
	requestRate("tenant-requests", "default requests per second of one tenant", func(c *Config) *Rates { return &c.Tenant }),
	bytesRate("topic-bytes", "default for the topic setting quota.bytes: bytes produced and fetched per second", func(c *Config) *Rates { return &c.Topic }),
	requestRate("topic-requests", "default for the topic setting quota.requests: batches produced and non-empty fetches per second", func(c *Config) *Rates { return &c.Topic }),
	count("create-rate", "partitions created per second by all clients together; 0: unlimited", 0, 1_000_000, func(c *Config) *int { return &c.CreateRate }),
	duration("idle-timeout", "close connections that are idle for this long", time.Second, func(c *Config) *time.Duration { return &c.IdleTimeout }),
	duration("drain-timeout", "how long a shutdown waits for requests in flight", 0, func(c *Config) *time.Duration { return &c.DrainTimeout }),
	duration("group-retention", "how long a consumer group without members or commits keeps its offsets", time.Second, func(c *Config) *time.Duration { return &c.GroupRetention }),
	duration("txn-max-timeout", "the longest time-out that a transactional producer may ask for", time.Minute,
		func(c *Config) *time.Duration { return &c.TxnMaxTimeout }),
	size("reserve", "space set aside in each data directory so that deletes, trims and restarts work on a full disk", 0, 1<<40, func(c *Config) *int64 { return &c.Reserve }),
	size("journal", "maximum size of the journal, with which a data directory's partitions share an fsync; 0: off; sized for the host unless set",
		0, 1<<30, func(c *Config) *int64 { return &c.Journal }),
	count("flushers", "concurrent fdatasync calls per data directory", 1, 64, func(c *Config) *int { return &c.Flushers }),
	duration("flush-slow", "report flushes that take longer than this", time.Millisecond, func(c *Config) *time.Duration { return &c.FlushSlow }),
	duration("flush-lost", "take a data directory offline if a flush takes longer than this", time.Second, func(c *Config) *time.Duration { return &c.FlushLost }),
	duration("disk-slow", "refuse writes to a data directory while an append or flush takes longer than this", time.Second, func(c *Config) *time.Duration { return &c.DiskSlow }),
	count("disk-warn", "disk use in per cent at which a warning is logged; 100: never", 1, 100, func(c *Config) *int { return &c.Disk.Warn }),
	count("disk-refuse", "disk use in per cent at which produce requests are refused; 100: never", 1, 100, func(c *Config) *int { return &c.Disk.Refuse }),
	count("disk-protect", "use of the metadata disk in per cent at which only reads, trims and deletes are served; 100: never", 1, 100, func(c *Config) *int { return &c.Disk.Protect }),
	size("dirty-limit", "unflushed bytes per data directory above which writes get DISK_SLOW; 0: unlimited", 0, 1<<50,
		func(c *Config) *int64 { return &c.DirtyLimit }),
	size("catchup-rate", "most bytes per second that lagging consumers may read from each disk while clients produce, and less while that delays writes; 0: unlimited", 0, 1<<50,
		func(c *Config) *int64 { return &c.CatchUpRate }),
	size("scrub-rate", "bytes per second that the background CRC check reads from each data directory; 0: off", 0, 1<<50,
		func(c *Config) *int64 { return &c.ScrubRate }),
	duration("scrub-every", "minimum time between the starts of two scrub passes", time.Minute, func(c *Config) *time.Duration { return &c.ScrubEvery }),
	duration("purge-within", "time in which trimmed records, cancelled delays and old versions of deleted objects leave the disks and the bucket; 0: only with --purge", 0, func(c *Config) *time.Duration { return &c.PurgeWithin }),
	size("compaction-rate", "bytes per second that compaction reads and writes in each data directory; 0: unlimited", 0, 1<<50, func(c *Config) *int64 { return &c.CompactionRate }),
	size("compaction-memory", "memory for the keys of a compaction pass, 20 bytes each, per data directory; more keys take more passes", 1<<20, 1<<36, func(c *Config) *int64 { return &c.CompactionMemory }),
	text("tier-url", "object store for topics with tier=on, the same on all brokers: s3://bucket/prefix or file:///dir", func(c *Config) *string { return &c.TierURL }),
	text("tier-endpoint", "URL of an S3-compatible service; empty: AWS_ENDPOINT_URL, or else AWS", func(c *Config) *string { return &c.TierEndpoint }),
	text("tier-region", "region of the bucket; empty: AWS_REGION, or else us-east-1", func(c *Config) *string { return &c.TierRegion }),
	choice("tier-addressing", "where requests name the bucket: path, virtual (in the host name), or auto (virtual for AWS only)", func(c *Config) *string { return &c.TierAddressing }, "auto", "path", "virtual"),
	choice("tier-credentials", "source of S3 credentials: auto (AWS variables and files, web identity, credential_process), container (ECS, EKS Pod Identity) or instance (EC2)", func(c *Config) *string { return &c.TierCredentials }, "auto", "container", "instance"),
	size("tier-cache", "memory for data read from the object store; sized for the host unless set", 1<<20, 1<<40, func(c *Config) *int64 { return &c.TierCache }),
	count("tier-uploads", "partitions that upload at once; each takes up to 32 MiB of memory", 1, 256, func(c *Config) *int { return &c.TierUploads }),
	text("backup-root", "URL under which all backups must be, or none to allow no backups; empty: any URL that a superuser names or, without logins, a client on loopback", func(c *Config) *string { return &c.BackupRoot }),
	text("backup-endpoint", "URL of the S3-compatible service for backups; empty: as for tier-endpoint", func(c *Config) *string { return &c.BackupEndpoint }),
	text("backup-region", "region of the buckets for backups; empty: as for tier-region", func(c *Config) *string { return &c.BackupRegion }),
	filePath("store-key-file", "encrypt tiered data, backups and mirrors' secrets: a private file or credential:NAME with one base64 key of 32 bytes per line, of which the first encrypts; reloaded on SIGHUP",
		func(c *Config) *string { return &c.StoreKeyFile }),
	toggle("store-refuse-plain", "read no tiered object or backup that is not encrypted, since it could be forged", func(c *Config) *bool { return &c.StoreRefusePlain }),
	count("read-workers", "concurrent disk reads per data directory for records that are not cached; sized for the host unless set", 1, 256, func(c *Config) *int { return &c.ReadWorkers }),
	count("replica-fetchers", "connections that replicate from each other broker into each data directory; 0: as many as the cores and partitions call for", 0, 16, func(c *Config) *int { return &c.ReplicaFetchers }),
	duration("heal-after", "absence after which a broker's replicas and vote go to other brokers; 0 turns that off. Set it on every broker", 0, func(c *Config) *time.Duration { return &c.HealAfter }),
	duration("failure-timeout", "silence after which another broker counts as failed, 1s to 5s; raise it on every broker if hosts or links pause that long", liveness.MinTimeout, func(c *Config) *time.Duration { return &c.FailureTimeout }),
	toggle("skip-client-probes", "do not dial the client ports of other brokers; set it on every voter if some of those addresses are meant to be unreachable", func(c *Config) *bool { return &c.SkipClientProbes }),
	toggle("keep-slow-brokers", "report a slow broker, but demote it only once it is drained; set it on every voter", func(c *Config) *bool { return &c.KeepSlowBrokers }),
	toggle("lock-memory", "lock the executable in memory, so that page cache pressure cannot evict it; needs a sufficient RLIMIT_MEMLOCK", func(c *Config) *bool { return &c.LockMemory }),
	bind("auth", "require logins and enforce ACLs: scram (passwords or client certificates), cert (certificates only) or none (serve anyone); "+
		"empty: no logins, and a port that other hosts can reach must require a certificate", func(c *Config) *string { return &c.Auth }, parseAuth, verbatim),
	filePath("admin-password-file", "file with the first password of the superuser admin; ignored once that user exists", func(c *Config) *string { return &c.AdminPasswordFile }),
	toggle("allow-insecure-auth", "start with auth although a listener is plaintext", func(c *Config) *bool { return &c.AllowInsecureAuth }),
	choice("tls-principal", "field of a client certificate that names its user: cn, subject, dns, uri or none",
		func(c *Config) *string { return &c.TLSPrincipal }, "cn", "subject", "dns", "uri", "none"),
	bind("oidc-issuer", "URL of the OpenID Connect provider whose tokens may log in, exactly as in their iss claim; empty: none", func(c *Config) *string { return &c.OIDCIssuer }, parseProviderURL, verbatim),
	text("oidc-audience", "value that a token's aud claim must include; required with oidc-issuer", func(c *Config) *string { return &c.OIDCAudience }),
	text("oidc-audience-claim", "claim that takes the place of aud, such as client_id or scope; oidc-audience may then list several values", func(c *Config) *string { return &c.OIDCAudienceClaim }),
	text("oidc-user-claim", "claim that names a token's user", func(c *Config) *string { return &c.OIDCUserClaim }),
	text("oidc-roles-claim", "claim with a token's roles, or a path such as realm_access.roles; empty: tokens grant none", func(c *Config) *string { return &c.OIDCRolesClaim }),
	filePath("oidc-ca", "PEM file of the CAs of oidc-issuer and mirror-token-url; empty: the system's", func(c *Config) *string { return &c.OIDCCA }),
	filePath("oidc-token-file", "file with a token for reading the keys of oidc-issuer, as Kubernetes requires; empty: they are public", func(c *Config) *string { return &c.OIDCTokenFile }),
	text("oidc-client-id", "the console's client id at oidc-issuer; empty: browsers do not log in there", func(c *Config) *string { return &c.OIDCClientID }),
	filePath("oidc-client-secret-file", "file with the secret of oidc-client-id; empty: it is a public client", func(c *Config) *string { return &c.OIDCClientSecretFile }),
	text("oidc-scope", "scopes that the console requests besides openid, such as email,groups", func(c *Config) *string { return &c.OIDCScope }),
	bind("oidc-service-issuer", "URL of a second provider, whose users and roles get the prefix service:; empty: none", func(c *Config) *string { return &c.OIDCServiceIssuer }, parseProviderURL, verbatim),
	text("oidc-service-audience", "like oidc-audience, for oidc-service-issuer", func(c *Config) *string { return &c.OIDCServiceAudience }),
	text("oidc-service-audience-claim", "like oidc-audience-claim, for oidc-service-issuer", func(c *Config) *string { return &c.OIDCServiceAudienceClaim }),
	text("oidc-service-user-claim", "like oidc-user-claim, for oidc-service-issuer", func(c *Config) *string { return &c.OIDCServiceUserClaim }),
	text("oidc-service-roles-claim", "like oidc-roles-claim, for oidc-service-issuer", func(c *Config) *string { return &c.OIDCServiceRolesClaim }),
	filePath("oidc-service-ca", "like oidc-ca, for oidc-service-issuer", func(c *Config) *string { return &c.OIDCServiceCA }),
	filePath("oidc-service-token-file", "like oidc-token-file, for oidc-service-issuer", func(c *Config) *string { return &c.OIDCServiceTokenFile }),
	bind("mirror-token-url", "token endpoint for the mirrors that log in by OAUTHBEARER; set it on every broker", func(c *Config) *string { return &c.MirrorTokenURL }, parseProviderURL, verbatim),
	text("mirror-token-scope", "scope that mirrors request from mirror-token-url", func(c *Config) *string { return &c.MirrorTokenScope }),
	toggle("http-tls", "serve the http address over HTTPS, with tls-cert", func(c *Config) *bool { return &c.HTTPTLS }),
	toggle("audit", "keep the audit trail even without auth", func(c *Config) *bool { return &c.Audit }),
	bind("trace-endpoint", "OTLP/HTTP collector for spans, such as http://127.0.0.1:4318; empty: off", func(c *Config) *string { return &c.TraceEndpoint }, trace.ParseEndpoint, verbatim),
	filePath("trace-headers-file", "file with HTTP headers for the collector, such as an API key: one Name: value per line", func(c *Config) *string { return &c.TraceHeadersFile }),
	bind("trace-sample", "share of produce and fetch requests to trace, such as 0.01 or 1%", func(c *Config) *float64 { return &c.TraceSample }, config.Share, func(v float64) string { return fmt.Sprint(v) }),
	toggle("ignore-overrides", "disregard the values from teralog cluster settings, such as a limit that locks operators out", func(c *Config) *bool { return &c.IgnoreOverrides }),
	choice("log-level", "debug, info, warn or error", func(c *Config) *string { return &c.LogLevel }, "debug", "info", "warn", "error"),
}
