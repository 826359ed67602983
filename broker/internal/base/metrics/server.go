package metrics

import (
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire/rpc"
)

// Server writes the metrics of the native listeners.
func Server(w *Writer, server *rpc.Server) {
	s := server.Stats()
	count := func(name, help string, n int64) { w.Counter(name, help, float64(n)) }
	w.Gauge("teralog_connections", "Open connections of native clients.", float64(s.Conns))
	count("teralog_connections_accepted_total", "Connections accepted, including those then refused.", s.Accepted)
	count("teralog_connections_refused_total", "Connections closed at once because of a limit or a shutdown.", s.Refused)
	count("teralog_accept_failures_total", "Failed accept calls, usually for lack of file descriptors.", s.Failed)
	count("teralog_connections_damaged_total", "Connections closed after an invalid frame.", s.BadFrames)
	count("teralog_connections_timed_out_total", "Connections closed after a read or write time-out.", s.Timeouts)
	count("teralog_tls_handshakes_total", "Completed TLS handshakes.", s.Handshakes)
	count("teralog_tls_handshakes_failed_total", "Failed TLS handshakes, including plaintext sent to a TLS listener.", s.BadHandshakes)
	count("teralog_tls_spoken_to_plaintext_total", "Connections closed for sending TLS to a plaintext listener.", s.SpokeTLS)
	count("teralog_requests_without_memory_total", "Requests refused unread for lack of memory.", s.Busy)
	count("teralog_request_panics_total", "Requests that failed because of a bug in the broker.", s.Panics)
	w.Gauge("teralog_request_memory_bytes", "Memory held by requests in flight.", float64(server.Budget.Used()))
	count("teralog_reply_bytes_total", "Response bytes sent, excluding file ranges.", s.SentBytes)
	count("teralog_reply_writers_total", "Goroutines started to finish sending a response.", s.Writers)
	count("teralog_fetch_sendfile_bytes_total", "Fetched bytes sent with sendfile.", s.SentFileBytes)
	count("teralog_fetch_copied_bytes_total", "Fetched bytes copied through a buffer.", s.SentCopyBytes)

	pools := []mem.PoolStats{server.Requests.Stats(), server.Replies.Stats()}
	perPool := func(name string, kind Kind, help string, value func(mem.PoolStats) float64) {
		w.Family(name, kind, help, "pool")
		for _, p := range pools {
			w.Sample(value(p), p.Name)
		}
	}
	perPool("teralog_pool_live_bytes", Gauge, "Memory of the buffers in use.", func(p mem.PoolStats) float64 { return float64(p.LiveBytes) })
	perPool("teralog_pool_kept_bytes", Gauge, "Memory of free buffers, which are released after 10 to 20 s.", func(p mem.PoolStats) float64 { return float64(p.KeptBytes) })
	perPool("teralog_pool_gets_total", Counter, "Buffers taken from the pool.", func(p mem.PoolStats) float64 { return float64(p.Gets) })
	perPool("teralog_pool_misses_total", Counter, "Buffers that the pool had to allocate.", func(p mem.PoolStats) float64 { return float64(p.Misses) })
}

// Stages writes where requests spend their time.
func Stages(w *Writer, server *rpc.Times, verify *mem.Latency, set *repl.Times) {
	w.Family("teralog_stage_seconds", Histogram, "Time per request stage, sampled one in seven. admission: until the handler starts. "+
		"verify: checking batches. queue: waiting for the partition. append: writing the log. flush: waiting for the disk. replication: waiting for the followers. reply: sending the response.", "stage")
	w.Histogram(&server.Admission, "admission")
	w.Histogram(verify, "verify")
	w.Histogram(&set.Queue, "queue")
	w.Histogram(&set.Append, "append")
	w.Histogram(&set.Flush, "flush")
	w.Histogram(&set.Replication, "replication")
	w.Histogram(&server.Reply, "reply")
}
