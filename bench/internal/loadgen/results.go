package loadgen

// A Result is what a run found. Every key is always there; null means that it
// was not measured. MB are 10^6 bytes, GB 10^9.
type Result struct {
	Workload string  `json:"workload"`
	Command  string  `json:"command"`
	Started  string  `json:"started"` // RFC 3339, UTC
	Machine  Machine `json:"machine"`
	Commit   string  `json:"commit"`
	Asked    Asked   `json:"asked"`

	AskedRate        *int64   `json:"asked_rate"` // records a second
	SentRate         *float64 `json:"sent_rate"`  // while records were being given
	RecordsPerSecond float64  `json:"records_per_second"`
	MBPerSecond      float64  `json:"mb_per_second"`
	Records          int64    `json:"records"`
	Bytes            int64    `json:"bytes"` // of keys and values
	Seconds          float64  `json:"seconds"`
	Errors           int64    `json:"errors"` // records not acknowledged
	FirstError       *string  `json:"first_error"`
	Interrupted      bool     `json:"interrupted"`

	Latency    *Latency `json:"latency_us"`
	AckLatency *Latency `json:"ack_latency_us"` // where latency_us is another

	BrokerCPUPerGB        *float64 `json:"broker_cpu_seconds_per_gb"`
	BrokerCPUPerMillion   *float64 `json:"broker_cpu_seconds_per_million"` // records
	BrokerCores           *float64 `json:"broker_cores"`
	BrokerAllocsPerBatch  *float64 `json:"broker_allocs_per_batch"`       // produced
	BrokerAllocsPerMiB    *float64 `json:"broker_allocs_per_fetched_mib"` // all allocations, if nothing was produced
	BrokerGCShare         *float64 `json:"broker_gc_share"`               // of its CPU time, 0 to 1
	BrokerResidentBytes   *int64   `json:"broker_resident_bytes"`         // at the end
	ClientCPUPerGB        float64  `json:"client_cpu_seconds_per_gb"`
	ClientCPUPerMillion   float64  `json:"client_cpu_seconds_per_million"`
	ClientCores           float64  `json:"client_cores"`
	ClientAllocsPerBatch  *float64 `json:"client_allocs_per_batch"`
	ClientAllocsPerRecord float64  `json:"client_allocs_per_record"`
	ClientGCShare         float64  `json:"client_gc_share"`

	GeneratorBound  bool     `json:"generator_bound"`
	GeneratorReason *string  `json:"generator_reason"`
	WaitedShare     *float64 `json:"waited_share"` // of the producers' time, for room in their windows
	LatestMillis    *float64 `json:"latest_ms"`    // the most that a record was given after it was due
	Taken           Taken    `json:"taken"`

	TailRecords int64    `json:"tail_records"` // read by those who followed
	TailMissing int64    `json:"tail_missing"` // of all that was written
	Idle        *Idle    `json:"idle"`
	Backlog     *Backlog `json:"backlog"`

	Intervals []Interval `json:"intervals"`
}

// Asked is the load as it was asked for.
type Asked struct {
	RecordBytes int64  `json:"record_bytes"` // of a value
	Keys        int64  `json:"keys"`
	Headers     int    `json:"headers"` // of each record
	Partitions  int    `json:"partitions"`
	Producers   int    `json:"producers"`
	Consumers   int    `json:"consumers"`
	Acks        string `json:"acks"`
	Flush       string `json:"flush"`
	Codec       string `json:"codec"`
	BatchBytes  int64  `json:"batch_bytes"`
	WindowBytes int64  `json:"window_bytes"`
	InFlight    int    `json:"in_flight"`
	LingerMS    int64  `json:"linger_ms"`
	Nodes       int    `json:"nodes"` // brokers whose cost is summed
	Replicas    int    `json:"replicas"`

	GroupMembers  int  `json:"group_members"`
	SeparateCores bool `json:"separate_cores"` // for client and broker
}

// Latency is in microseconds.
type Latency struct {
	Samples uint64  `json:"samples"` // how many records were timed
	Mean    float64 `json:"mean"`
	P50     float64 `json:"p50"`
	P95     float64 `json:"p95"`
	P99     float64 `json:"p99"`
	P999    float64 `json:"p999"`
	P9999   float64 `json:"p9999"`
	Max     float64 `json:"max"`
}

// An Interval is about a second of a run.
type Interval struct {
	At        float64 `json:"at"`      // its end, in seconds since counting began
	Seconds   float64 `json:"seconds"` // its length
	Records   int64   `json:"records"`
	Bytes     int64   `json:"bytes"`
	BrokerCPU float64 `json:"broker_cpu"` // cores; 0 if not known
	ClientCPU float64 `json:"client_cpu"`
	P50       float64 `json:"p50"` // µs; 0 if nothing was timed
	P99       float64 `json:"p99"`
	Max       float64 `json:"max"`
	Taken     Taken   `json:"taken"`

	BrokerMemory int64 `json:"broker_memory_bytes"` // resident at its end and not backed by files; 0 if not known
}

// Taken is what the machine of the load took away from all its programs during a run.
// Neither shows in the CPU time of broker or client, and both show in their latency.
type Taken struct {
	Stolen    float64 `json:"stolen_seconds"`  // of all processors together: the host of a virtual machine ran something else
	Reclaimed int64   `json:"reclaimed_bytes"` // of the page cache, by the kernel of its own accord
}

// A Machine is what a figure belongs to. What cannot be found out is "unknown"
// or 0.
type Machine struct {
	CPU         string `json:"cpu"`
	Cores       int    `json:"cores"` // that this process may use
	MemoryBytes int64  `json:"memory_bytes"`
	Kernel      string `json:"kernel"`
	FileSystem  string `json:"file_system"` // of the files measured
	Go          string `json:"go"`
	Commit      string `json:"commit"` // of this binary; + says that files had been changed
}

// Backlog is what reading a backlog did. The result's own figures are those of
// the producers meanwhile.
type Backlog struct {
	Bytes       int64     `json:"bytes"` // read, of keys and values
	Records     int64     `json:"records"`
	Seconds     float64   `json:"seconds"`
	MBPerSecond float64   `json:"mb_per_second"`
	Cold        bool      `json:"cold"`           // the page cache was given up before
	Undisturbed *Latency  `json:"undisturbed_us"` // of the producers, nobody reading
	P99Ratio    *float64  `json:"p99_ratio"`      // of the producers, reading over undisturbed
	TailInCache *float64  `json:"tail_resident"`  // share of the newest bytes, 0 to 1
	TailBytes   int64     `json:"tail_bytes"`     // how many of them were looked at
	ReadLaps    []float64 `json:"read_mb_each_second"`
}

// Idle is what idle connections cost a broker.
type Idle struct {
	Connections    int     `json:"connections"`
	BytesEach      float64 `json:"broker_bytes_each"` // of resident memory
	BytesBefore    int64   `json:"broker_bytes_before"`
	BytesAfter     int64   `json:"broker_bytes_after"`
	OpenedInSecond float64 `json:"opened_per_second"`
}

// A Spread is the middle and the ends of what several rounds measured.
type Spread struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
}

// A Round is what one run of a baseline measured.
type Round struct {
	MBPerSecond float64 `json:"mb_per_second"` // 10^6 bytes; 0 where it has no sense
	ServerCPU   float64 `json:"server_cpu_seconds_per_gb"`
	ClientCPU   float64 `json:"client_cpu_seconds_per_gb"` // CPU seconds per 10^9 bytes
	P50         float64 `json:"p50_us"`                    // µs; 0 where it has no sense
	P99         float64 `json:"p99_us"`
	P999        float64 `json:"p999_us"`
	Max         float64 `json:"max_us"`
}
