package integration

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/wire"
)

// kafkaRoutes decides how the brokers' dials of Kafka ports end.
type kafkaRoutes struct {
	mu        sync.Mutex
	closed    []int // nodes
	lostEvery int   // look-ups; 0: none is lost
	dials     map[string]int
}

func (k *kafkaRoutes) set(lostEvery int, closed ...int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lostEvery, k.closed, k.dials = lostEvery, closed, map[string]int{}
}

// fault returns the error of a dial, or nil. Each address loses its look-ups at other times.
func (k *kafkaRoutes) fault(from wire.NodeID, addr string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	to := slices.Index([]string{kafkaAddr(1), kafkaAddr(2), kafkaAddr(3)}, addr) + 1
	route := fmt.Sprint(from, " ", addr)
	k.dials[route]++
	switch {
	case to == 0:
	case k.lostEvery > 0 && (k.dials[route]+7*to)%k.lostEvery == 0:
		return &net.DNSError{Err: "i/o timeout", Name: addr, IsTimeout: true}
	case slices.Contains(k.closed, to):
		return syscall.ETIMEDOUT
	}
	return nil
}

type routedDialer struct {
	wire.Dialer
	from   wire.NodeID
	routes *kafkaRoutes
}

func (d routedDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if err := d.routes.fault(d.from, addr); err != nil {
		<-ctx.Done()
		return nil, &net.OpError{Op: "dial", Err: err}
	}
	return d.Dialer.DialContext(ctx, network, addr)
}

func TestDemotionForAClientPortFollowsTheEvidence(t *testing.T) {
	f := func(name string, test func(r clusterRig, routes *kafkaRoutes, expect func(demoted ...int))) {
		t.Run(name, func(t *testing.T) {
			routes := new(kafkaRoutes)
			routes.set(0, 1, 2, 3)
			withCluster(t, 3, func(r clusterRig) {
				test(r, routes, func(want ...int) {
					r.t.Helper()
					time.Sleep(10 * time.Second)
					for second := range 60 {
						var got []int
						for node := 1; node <= 3; node++ {
							if r.Broker(1).Image().Demotion(wire.NodeID(node)).NoClients {
								got = append(got, node)
							}
						}
						if !slices.Equal(got, want) {
							r.t.Fatalf("after %d s nodes %v are demoted, want %v", 10+second, got, want)
						}
						time.Sleep(time.Second)
					}
				})
			}, withKafka, func(c *broker.Config, env *broker.Env) { env.Dial = routedDialer{env.Dial, c.Node, routes} })
		})
	}
	f("no route and lost look-ups", func(_ clusterRig, routes *kafkaRoutes, expect func(...int)) {
		routes.set(30, 1, 2, 3)
		expect()
	})
	f("the route is lost after the verdict", func(_ clusterRig, routes *kafkaRoutes, expect func(...int)) {
		routes.set(0, 3)
		expect(3)
		routes.set(0, 1, 2, 3)
		expect()
	})
	f("a closed port and lost look-ups", func(_ clusterRig, routes *kafkaRoutes, expect func(...int)) {
		routes.set(4, 3)
		expect(3)
		routes.set(1, 3)
		expect()
	})
	f("the other open port is down with its broker", func(r clusterRig, routes *kafkaRoutes, expect func(...int)) {
		routes.set(0, 3)
		expect(3)
		r.Kill(2)
		expect(3)
	})
}
