package integration

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// socketCalls counts what brokers do with the connections that they accept.
type socketCalls struct {
	writes, deadlines atomic.Int64
	marked            atomic.Int64 // writes that contain markedValue
}

const markedValue = "a marked value"

func (calls *socketCalls) countAt(counted string, env *broker.Env) {
	listen := env.Listen
	env.Listen = func(addr string) (net.Listener, error) {
		ln, err := listen(addr)
		if err == nil && addr == counted {
			ln = countingListener{ln, calls}
		}
		return ln, err
	}
}

func (calls *socketCalls) wrote(p []byte) {
	calls.writes.Add(1)
	if bytes.Contains(p, []byte(markedValue)) {
		calls.marked.Add(1)
	}
}

type countingListener struct {
	net.Listener
	calls *socketCalls
}

type memoryConn interface {
	net.Conn
	TryWrite([]byte) (int, error)
}

type countingConn struct {
	memoryConn
	calls *socketCalls
}

func (l countingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return countingConn{conn.(memoryConn), l.calls}, nil
}

func (c countingConn) Write(p []byte) (int, error) {
	c.calls.wrote(p)
	return c.memoryConn.Write(p)
}

func (c countingConn) TryWrite(p []byte) (int, error) {
	c.calls.wrote(p)
	return c.memoryConn.TryWrite(p)
}

func (c countingConn) SetReadDeadline(t time.Time) error {
	c.calls.deadlines.Add(1)
	return c.memoryConn.SetReadDeadline(t)
}

func (c countingConn) SetWriteDeadline(t time.Time) error {
	c.calls.deadlines.Add(1)
	return c.memoryConn.SetWriteDeadline(t)
}

// A costRig is one broker with the topic "t", a producer, and a reader with a fetch session.
type costRig struct {
	*kafkaClient
	reader         *kafkaClient
	calls          socketCalls
	written, read  int32 // batches in each partition
	session, epoch int32
}

const rigPartitions = 8

func plainAndTLS(t *testing.T, f func(*costRig)) {
	ca := testca.New(t)
	cert, key := ca.Issue(x509.Certificate{DNSNames: []string{"node1"}}).Write(t.TempDir(), "broker")
	for name, secure := range map[string]bool{"plain": false, "tls": true} {
		r := new(costRig)
		configure := func(c *broker.Config, env *broker.Env) {
			if secure {
				c.KafkaTLS, c.TLSCert, c.TLSKey = true, cert, key
			}
			r.calls.countAt(kafkaAddr(1), env)
		}
		t.Run(name, func(t *testing.T) {
			onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
				r.kafkaClient, r.reader = c, dialKafka(c.T, cluster, 1)
				if secure {
					config := &tls.Config{RootCAs: ca.Pool(), ServerName: "node1", DynamicRecordSizingDisabled: true}
					r.conn, r.reader.conn = tls.Client(r.conn, config), tls.Client(r.reader.conn, config)
				}
				topics := []protocol.NewTopic{{Name: "t", Partitions: rigPartitions, Replicas: 1}}
				create := &protocol.CreateTopicsRequest{Topics: topics}
				call[protocol.CreateTopicsResponse](c, protocol.CreateTopics, create)
				for range 4 {
					r.cycle()
				}
				f(r)
			}, configure)
		})
	}
}

// encodeProduce returns the next request, with a batch for each partition.
func (r *costRig) encodeProduce(acks int16) []byte {
	var batches []protocol.ProducePartition
	for n := range int32(rigPartitions) {
		batches = append(batches, protocol.ProducePartition{Partition: n, Records: batch(r.written, "v")})
	}
	h := newest(protocol.Produce)
	h.CorrelationID, h.ClientID = r.sent, "producer"
	if acks != 0 {
		r.sent++
	}
	r.written++
	var e protocol.Encoder
	e.Request(h, &protocol.ProduceRequest{Acks: acks, Topics: inTopic(batches...)})
	return e.Bytes
}

// produceTogether sends requests in one write, and checks their responses.
func (r *costRig) produceTogether(requests int) {
	first := int(r.written)
	var frames []byte
	for range requests {
		frames = append(frames, r.encodeProduce(-1)...)
	}
	r.conn.Write(frames)
	for i := range requests {
		r.expectAck(protocol.OK, first+i)
	}
	synctest.Wait()
}

// fetchNew checks that a fetch returns the unread batches of every partition.
func (r *costRig) fetchNew() {
	req := fetchFrom(int64(r.read))
	req.MaxWaitMillis, req.SessionID, req.SessionEpoch = 1, r.session, r.epoch
	at := req.Topics[0].Partitions[0]
	for at.Partition = 1; at.Partition < rigPartitions; at.Partition++ {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, at)
	}
	resp := call[protocol.FetchResponse](r.reader, protocol.Fetch, req)
	bytes := 0
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			bytes += int(p.Records)
		}
	}
	r.expect(bytes, rigPartitions*int(r.written-r.read)*len(batch(0, "v")))
	r.read, r.session = r.written, resp.SessionID
	if r.epoch >= 0 {
		r.epoch++
	}
}

// cycle writes, reads, and lets a fetch wait in vain.
func (r *costRig) cycle() {
	r.produceTogether(5)
	r.fetchNew()
	r.fetchNew()
}

func TestRoundTakesOneWriteAndNoDeadline(t *testing.T) {
	plainAndTLS(t, func(r *costRig) {
		f := func(name string, round func()) {
			r.calls.writes.Store(0)
			r.calls.deadlines.Store(0)
			round()
			if writes, deadlines := r.calls.writes.Load(), r.calls.deadlines.Load(); writes != 1 || deadlines != 0 {
				r.Errorf("%s: got %d writes and %d deadline changes, want 1 and 0", name, writes, deadlines)
			}
		}
		f("five produce requests", func() { r.produceTogether(5) })
		f("a fetch", r.fetchNew)
	})
}

func TestRequestTakesOneWriteToEachFollower(t *testing.T) {
	var calls socketCalls
	onCluster(t, 3, func(_ *testcluster.Cluster, c *kafkaClient) {
		topics := []protocol.NewTopic{{Name: "t", Partitions: 12, Replicas: 3}}
		call[protocol.CreateTopicsResponse](c, protocol.CreateTopics, &protocol.CreateTopicsRequest{Topics: topics})
		for sequence, value := range []string{"v", markedValue} {
			time.Sleep(1234 * time.Millisecond) // until the followers wait
			var batches []protocol.ProducePartition
			for n := range int32(12) { // the broker leads four
				records := batch(int32(sequence), value)
				batches = append(batches, protocol.ProducePartition{Partition: n, Records: records})
			}
			req := &protocol.ProduceRequest{Acks: -1, Topics: inTopic(batches...)}
			call[protocol.ProduceResponse](c, protocol.Produce, req)
		}
		c.expect(calls.marked.Load(), 2)
	}, func(_ *broker.Config, env *broker.Env) { calls.countAt(testcluster.PeerAddr(1), env) })
}

// listenerAllocations counts the allocations of the listener, its codec and the data plane so
// far, by function. A total would include the client, the log, crypto/tls and the network in memory.
func listenerAllocations() map[string]int64 {
	runtime.GC() // publishes the profile
	n, _ := runtime.MemProfile(nil, true)
	records := make([]runtime.MemProfileRecord, 2*n+100)
	n, _ = runtime.MemProfile(records, true)
	counts := map[string]int64{}
	for _, record := range records[:n] {
		if site := listenerSite(record.Stack()); site != "" {
			counts[site] += record.AllocObjects
		}
	}
	return counts
}

func listenerSite(stack []uintptr) (site string) {
	for _, pc := range stack {
		name := runtime.FuncForPC(pc - 1).Name()
		ours := strings.Contains(name, "/broker/") || strings.Contains(name, "/transport.")
		if site == "" && ours {
			site = name
		}
		switch {
		case strings.Contains(name, "/listener/kafka."):
			return site
		case site == "" && (strings.Contains(name, "/teralog/") || strings.HasPrefix(name, "crypto/tls.")):
			return ""
		}
	}
	return ""
}

func TestProduceAndFetchDoNotAllocate(t *testing.T) {
	if mem.Checked || testenv.Race {
		t.Skip("pools drop memory in the builds that check its use")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))  // a pool has memory for each processor
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // collections empty the pools
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	runtime.MemProfileRate = 0
	plainAndTLS(t, func(r *costRig) {
		const cycles = 6
		for _, name := range []string{"in a session", "without a session"} {
			before := listenerAllocations()
			r.cycle() // refills the pools after the collection that counting takes
			runtime.MemProfileRate = 1
			for range cycles {
				r.cycle()
			}
			runtime.MemProfileRate = 0
			// Rarer ones are first uses, such as a cache of a type assertion, which the runtime fills at random.
			for site, n := range listenerAllocations() {
				if n -= before[site]; n >= cycles {
					r.Errorf("%s: %s allocated %d times in %d cycles, want fewer", name, site, n, cycles)
				}
			}
			r.epoch = -1
		}
	})
}

func TestRoundEndsWhateverFollowsIt(t *testing.T) {
	testenv.Medium(t)
	for name, next := range map[string]string{
		"part of a size":         "\x00\x00",
		"part of a request":      "\x00\x00\x01\x00\x00\x00\x00\x03",
		"an empty frame":         "\x00\x00\x00\x00\x00\x00",
		"a malformed request":    "\x00\x00\x00\x0a\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00",
		"an unsupported version": "\x00\x00\x00\x0a\x00\x00\x00\x63\x00\x00\x00\x00\x00\x00",
	} {
		t.Run(name, func(t *testing.T) {
			plainAndTLS(t, func(r *costRig) {
				began, first := time.Now(), int(r.written)
				r.conn.Write(slices.Concat(r.encodeProduce(0), r.encodeProduce(1), r.encodeProduce(0), []byte(next)))
				r.expectAck(protocol.OK, first+1)
				r.expect(time.Since(began), time.Duration(0))
				synctest.Wait()
				r.fetchNew()
			})
		})
	}
}

func TestProducerThatNeverReadsIsCut(t *testing.T) {
	plainAndTLS(t, func(r *costRig) {
		refused := &protocol.ProduceRequest{Acks: 2, Topics: inTopic(make([]protocol.ProducePartition, 200)...)}
		var e protocol.Encoder
		e.Request(newest(protocol.Produce), refused)
		began := time.Now()
		for range 5000 {
			if _, err := r.conn.Write(e.Bytes); err != nil {
				break
			}
		}
		r.expect(time.Since(began), 30*time.Second)
	})
}

func TestIdleTimeoutCountsFromTheLastRequest(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		for range 3 {
			time.Sleep(50 * time.Second)
			c.describe()
		}
		began := time.Now()
		_, err := c.readFrame()
		c.expect(err, io.EOF)
		c.expect(time.Since(began), time.Minute)
	}, func(c *broker.Config, _ *broker.Env) { c.IdleTimeout = time.Minute })
}

// A client that has left may have repeated its requests on another connection.
func TestRoundNoticesThatItsClientLeftDuringAWait(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.createOn(cluster, []wire.NodeID{1})
		time.Sleep(time.Second)
		var frames []byte
		for _, name := range []string{"unknown", "t"} {
			req := &protocol.ProduceRequest{Acks: 1, Topics: inTopic(protocol.ProducePartition{Records: batch(0, "v")})}
			req.Topics[0].Name = name
			var e protocol.Encoder
			e.Request(newest(protocol.Produce), req)
			frames = append(frames, e.Bytes...)
		}
		cluster.Kill(2) // looking for the unknown topic waits for a majority
		cluster.Kill(3)
		c.conn.Write(frames)
		synctest.Wait()
		c.conn.Close()
		cluster.Restart(2, 3)
		time.Sleep(10 * time.Second)
		c.expect(dialKafka(c.T, cluster, 1).listOffset(-1).Offset, 0)
	})
}

// A refused partition takes 6 bytes in a request, and hundreds until its result is sent.
func TestUnreadResultsCountAsConnectionMemory(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		unknown := protocol.Topic[protocol.ProducePartition]{
			Name: strings.Repeat("u", wire.MaxName), Partitions: make([]protocol.ProducePartition, 4000),
		}
		c.conn.SetWriteDeadline(time.Now().Add(time.Second))
		for i := range int32(6) {
			topics := append(inTopic(protocol.ProducePartition{Records: batch(i, "v")}), unknown)
			c.send(newest(protocol.Produce), &protocol.ProduceRequest{Acks: 1, Topics: topics})
		}
		time.Sleep(time.Second)
		if got := dialKafka(c.T, cluster, 1).listOffset(-1).Offset; got < 1 || got > 3 {
			c.Errorf("got %d requests served, each of which holds over 2 MiB; want 1 to 3", got)
		}
	}, func(c *broker.Config, _ *broker.Env) { c.ConnMemory = 4 << 20 })
}
