package integration

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// slowNames returns a dialer whose resolver gives 127.0.0.1 for every name after a delay. It opens no socket for that.
func slowNames(delay time.Duration) *net.Dialer {
	serve := func(c net.Conn) {
		defer c.Close()
		var size uint16
		binary.Read(c, binary.BigEndian, &size)
		m := make([]byte, size)
		if _, err := io.ReadFull(c, m); err != nil {
			return
		}
		end := 12 + slices.Index(m[12:], 0) + 5 // of the question
		m = m[:end]
		m[2], m[3], m[11] = 0x81, 0x80, 0
		if isA := m[end-3] == 1; isA {
			m[7] = 1
			m = append(m, 0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, 1)
		}
		c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(m))), m...))
	}
	dial := func(context.Context, string, string) (net.Conn, error) {
		time.Sleep(delay)
		near, far := net.Pipe()
		go serve(far)
		return noDeadline{near}, nil
	}
	return &net.Dialer{Resolver: &net.Resolver{PreferGo: true, Dial: dial}}
}

// noDeadline makes a slow response count, whatever time-out the host's resolver settings have.
type noDeadline struct{ net.Conn }

func (noDeadline) SetDeadline(time.Time) error { return nil }

func TestDialsOutlastASlowLookUp(t *testing.T) {
	testenv.Long(t)
	_, port, _ := net.SplitHostPort(inproc.Start(t, 1).Servers()[0])
	addr, ctx := "broker.test.:"+port, t.Context()
	var all sync.WaitGroup
	defer all.Wait()
	expect := func(who string) func(peernet.Conn, error) {
		all.Add(1)
		return func(conn peernet.Conn, err error) {
			defer all.Done()
			if err != nil {
				t.Errorf("%s: %v", who, err)
				return
			}
			conn.Close()
		}
	}
	d := slowNames(10500 * time.Millisecond) // two silent name servers
	peernet.NewDialer(ctx, d, 2, func(wire.NodeID) *tls.Config { return nil })(1, addr, expect("a peer"))
	upstream.NewDialer(ctx, d)(addr, rpc.DialOptions{}, expect("a mirror"))
	c := must(client.New(client.Options{Servers: []string{addr}, Dialer: d}))
	defer c.Close()
	var err error
	for range 20 { // no attempt outlasts the look-up
		brief, cancel := context.WithTimeout(ctx, 2*time.Second)
		_, err = c.ListTopics(brief)
		if cancel(); err == nil {
			return
		}
	}
	t.Errorf("a client: %v", err)
}

// A namelessDialer fails every look-up while it is on.
type namelessDialer struct {
	wire.Dialer
	on *atomic.Bool
}

func (d namelessDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if d.on.Load() {
		return nil, &net.OpError{Op: "dial", Err: &net.DNSError{Err: "i/o timeout", Name: addr, IsTimeout: true}}
	}
	return d.Dialer.DialContext(ctx, network, addr)
}

// A countedLog counts the lines that contain a text.
type countedLog struct {
	text  string
	lines atomic.Int64
}

func (l *countedLog) Write(p []byte) (int, error) {
	l.lines.Add(int64(strings.Count(string(p), l.text)))
	return len(p), nil
}

func (r clusterRig) reports(via int, kind string) bool {
	var resp wire.HealthResponse
	r.ok(r.Call(via, &wire.HealthRequest{}, &resp))
	return slices.ContainsFunc(resp.Findings, func(f wire.Finding) bool { return f.Kind == kind })
}

func TestFailedLookUpIsNamed(t *testing.T) {
	var failing atomic.Bool
	log := &countedLog{text: "cannot look up the name of a broker"}
	withCluster(t, 3, func(r clusterRig) {
		failing.Store(true)
		r.Kill(3)
		r.Restart(3)
		r.awaitFinding(1, "node 1 cannot look up the name of node 3: lookup node3:7401: i/o timeout")
		failing.Store(false)
		time.Sleep(5 * time.Second)
		if r.reports(1, "name_lookup_failed") || r.reports(1, "broker_demoted") || log.lines.Load() == 0 || log.lines.Load() > 2 {
			r.t.Errorf("a finding remains, or %d lines were logged", log.lines.Load())
		}
	}, func(c *broker.Config, env *broker.Env) {
		if c.Node == 1 {
			env.Dial, env.Log = namelessDialer{env.Dial, &failing}, slog.New(slog.NewTextHandler(log, nil))
		}
	})
}

func TestDuplicateAddresses(t *testing.T) {
	for setting, set := range map[string]func(c *broker.Config, as int){
		"advertise":       func(c *broker.Config, as int) { c.Advertise = testcluster.Addr(as) },
		"kafka-advertise": func(c *broker.Config, as int) { c.KafkaAdvertise = kafkaAddr(as) },
	} {
		t.Run(setting, func(t *testing.T) {
			as := map[wire.NodeID]int{4: 2}
			withCluster(t, 3, func(r clusterRig) {
				r.wantError(r.TryJoin(), "node 2 already advertises node2:")
				if r.Broker(1).Image().Broker(4) != nil {
					r.t.Fatal("the refused broker is registered")
				}

				as[2], as[3] = 3, 2
				r.Stop(2)
				r.Restart(2)
				r.awaitFinding(1, "nodes 2 and 3 both advertise node3:")
				r.Stop(3)
				r.Restart(3)
				if r.reports(1, "duplicate_address") {
					r.t.Error("a duplicate is reported after the swap")
				}

				r.Kill(3) // its successor may have its address
				r.Restart(4)
			}, withKafka, func(c *broker.Config, _ *broker.Env) {
				if as[c.Node] != 0 {
					set(c, as[c.Node])
				}
			})
		})
	}
}
