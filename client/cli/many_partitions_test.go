package cli

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

const linkDelay = 100 * time.Millisecond

// A distantDialer delays whatever its connections write, without limiting their bandwidth.
type distantDialer struct{ wire.Dialer }

type distantConn struct {
	net.Conn
	sent chan struct{} // closed once the previous write has arrived
}

func (d distantDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := d.Dialer.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	c := &distantConn{conn, make(chan struct{})}
	close(c.sent)
	return c, nil
}

func (c *distantConn) Write(p []byte) (int, error) {
	data, previous, sent := slices.Clone(p), c.sent, make(chan struct{})
	c.sent = sent
	time.AfterFunc(linkDelay, func() {
		<-previous
		c.Conn.Write(data)
		close(sent)
	})
	return len(p), nil
}

// Each call would take at least 10 s if it waited for one partition after another.
func TestNothingWaitsForPartitionsInTurn(t *testing.T) {
	const partitions, limit = 100, 6 * time.Second
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		cluster, s, ctx := testcluster.Start(t, 1), shell{t}, t.Context()
		dialer = distantDialer{cluster.Net}
		defer func() { dialer = nil }()
		t.Setenv("TERALOG_SERVERS", cluster.Addrs()[0])
		timed := func(what string, f func() error) {
			t.Helper()
			began := time.Now()
			if err := f(); err != nil || time.Since(began) > limit {
				t.Errorf("%s took %v, want at most %v: %v", what, time.Since(began), limit, err)
			}
		}
		command := func(line, want string) {
			t.Helper()
			timed(line, func() error {
				if out := s.run(line, ""); !strings.Contains(out, want) {
					return fmt.Errorf("it printed %q, want %q", out, want)
				}
				return nil
			})
		}
		c, err := client.New(client.Options{Servers: cluster.Addrs(), Dialer: dialer})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		s.run(fmt.Sprint("topic create plain -p ", partitions), "")
		s.run(fmt.Sprint("topic create table -c cleanup.policy=compact -p ", partitions), "")
		for p := range partitions {
			s.run(fmt.Sprint("produce plain -q -p ", p), fmt.Sprintf("first\nv%d\n", p))
			s.run(fmt.Sprint("produce table -q --input jsonl -p ", p), `{"key":"k","value":"v"}`+"\n")
		}

		timed("Offsets", func() error {
			_, err := c.Offsets(ctx, "plain", client.End())
			return err
		})
		timed("AssignTopic", func() error {
			x, err := c.NewConsumer(client.ConsumerOptions{})
			if err != nil {
				return err
			}
			return x.AssignTopic(ctx, "plain", client.Range{From: client.End()})
		})
		command("offsets plain --at 2001-01-01", "99")
		command("consume plain --from 1 --until-end", "v99")
		command("group seek g --topic plain --to end --yes", "99")
		command("topic compact table --yes", "99")
		command("topic trim plain --before 1 --yes", "deleted 100 records")
		command("topic trim plain --before end --purge --wait --yes", "deleted 100 records")
		time.Sleep(time.Second) // for the last writes
	})
}
