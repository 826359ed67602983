//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// No broker's machine reboots in this test.
func TestRemountIsNoMereCrash(t *testing.T) {
	onEachFileSystem(t, func(t *testing.T, fs fileSystem) {
		for _, size := range []int{1, 3} {
			t.Run(fmt.Sprint(size, " brokers"), func(t *testing.T) {
				c := newLoopCluster(t, fs, size)
				rarely := []wire.Setting{{Key: "flush", Value: "async"}, {Key: "flush.interval", Value: "1m"}}
				c.create("debits", 1, wire.Setting{Key: "flush", Value: "sync"})
				c.create("credits", 1, rarely...)
				c.create("orders", 1, rarely...)

				noError(t, c.payAcross("first", c.kill))
				if c.reportsLoss("orders") {
					t.Error("a kill counts as a loss")
				}
				if err := c.payAcross("second", c.loseCaches); !errors.Is(err, client.ErrTxnAbort) {
					t.Errorf("the commit after the loss: %v", err)
				}
				if !c.reportsLoss("orders") {
					t.Errorf("orders holds %q, and no loss is reported", c.read("orders", 1))
				}
				c.wantPayments([]string{"first"})
			})
		}
	})
}

// payAcross writes a plain record and a transaction, and commits after a fault that ends all brokers.
func (c *loopCluster) payAcross(value string, fault func()) error {
	tx := c.txnProducer()
	noError(c.t, tx.Begin())
	c.produce("orders", 1, value)
	noError(c.t, pay(c.ctx, tx, value)) // last, so that no sync leaves a trace of the credit on the disk
	fault()
	c.start()
	return tx.Commit(c.ctx)
}

func pay(ctx context.Context, tx *client.TxnProducer, value string) error {
	for _, topic := range []string{"debits", "credits"} {
		if _, err := tx.Produce(ctx, client.Record{Topic: topic, Value: []byte(value)}); err != nil {
			return err
		}
	}
	return nil
}

func (c *loopCluster) reportsLoss(topic string) bool {
	c.read(topic, 1) // waits for the election
	partitions, err := c.ListPartitions(c.ctx, topic, 0)
	noError(c.t, err)
	return partitions[0].LossEpoch > 0
}

func (c *loopCluster) wantPayments(want []string) {
	c.t.Helper()
	c.txnProducer()
	for _, topic := range []string{"debits", "credits"} {
		if got := c.read(topic, 1); !slices.Equal(got, want) {
			c.t.Errorf("%s holds %q, want %q", topic, got, want)
		}
	}
}

// All brokers lose power while they merge the flushes of a wide topic, and a producer commits transactions.
func TestPowerCutsOfACluster(t *testing.T) {
	const cuts, partitions = 3, 400
	onEachFileSystem(t, func(t *testing.T, fs fileSystem) {
		c := newLoopCluster(t, fs, 3, "-log-syncfs")
		async := wire.Setting{Key: "flush", Value: "async"} // whose flushes are merged
		c.create("wide", partitions, async)
		c.create("debits", 1, async)
		c.create("credits", 1, async)
		stopPayments := c.keepPaying()
		for cut := range cuts {
			flushed := fmt.Sprint("flushed before cut ", cut)
			c.produce("wide", partitions, flushed)
			for i, before := range c.logged(logSyncfs) {
				// The first may have begun before the write, and a journal's retirement may add one.
				for c.logged(logSyncfs)[i] < before+3 {
					c.produce("wide", partitions, "filler")
					time.Sleep(100 * time.Millisecond)
				}
			}
			c.loseCaches()
			c.flags = []string{"-log-syncfs", "-boot", fmt.Sprint("boot-", cut)}
			c.start()
			kept := slices.DeleteFunc(c.read("wide", partitions), func(v string) bool { return !strings.HasPrefix(v, "flushed") })
			if want := (cut + 1) * partitions; len(kept) != want {
				t.Fatalf("cut %d left %d of %d flushed records", cut, len(kept), want)
			}
		}
		committed := stopPayments()
		t.Logf("%d transactions committed; syncfs calls: %v", len(committed), c.logged(logSyncfs))
		c.wantPayments(committed)
		c.wantNoDamage()
	})
}

func (c *loopCluster) wantNoDamage() {
	for _, text := range []string{"DAMAGED", "LOST", logDamage, "BUG"} {
		if counts := c.logged(text); slices.Max(counts) > 0 {
			c.t.Errorf("the brokers have logged %q %v times", text, counts)
		}
	}
}

// All brokers lose power under small and large writes with flush=sync. If TERALOG_RELEASE names the program
// of a release, that founds the cluster, and runs another broker after each cut. So each replays the other's journal.
func TestPowerCutsUnderSyncWrites(t *testing.T) {
	const cuts, partitions, writesPerCut = 6, 24, 1500
	release := os.Getenv("TERALOG_RELEASE")
	onEachFileSystem(t, func(t *testing.T, fs fileSystem) {
		c := foundLoopCluster(t, fs, 3, release)
		c.create("orders", partitions, wire.Setting{Key: "flush", Value: "sync"})
		var acknowledged []string
		for cut := range cuts {
			acknowledged = append(acknowledged, c.writeUntilCut(fmt.Sprint("cut ", cut), partitions, writesPerCut)...)
			for _, n := range c.nodes {
				n.program = ""
			}
			c.nodes[cut%len(c.nodes)].program = release
			c.flags = []string{"-boot", fmt.Sprint("boot-", cut)}
			c.start()
			kept := map[string]bool{}
			for _, value := range c.read("orders", partitions) {
				kept[strings.TrimRight(value, ".")] = true
			}
			if i := slices.IndexFunc(acknowledged, func(name string) bool { return !kept[name] }); i >= 0 {
				t.Fatalf("cut %d has taken the record %q", cut, acknowledged[i])
			}
		}
		replays := c.logged("bytes of the journal")
		t.Logf("%d records acknowledged; replays: %v", len(acknowledged), replays)
		if slices.Min(replays) == 0 {
			t.Error("a broker has never replayed its journal")
		}
		c.wantNoDamage()
	})
}

// writeUntilCut calls loseCaches once n writes to the topic "orders" are acknowledged, while others
// are under way. It returns the acknowledged values without the dots that pad them.
func (c *loopCluster) writeUntilCut(prefix string, partitions int32, n int) (acknowledged []string) {
	p, err := c.NewProducer(client.ProducerOptions{})
	noError(c.t, err)
	defer p.Discard()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	var mu sync.Mutex
	var writers sync.WaitGroup
	enough, stopped := make(chan struct{}), make(chan struct{})
	for w := range 2 * partitions {
		writers.Go(func() {
			for i := 0; ; i++ {
				name, padding := fmt.Sprintf("%s writer %d record %d", prefix, w, i), 100
				if (i+int(w))%32 == 0 { // which takes its own fsync
					padding = 40 << 10
				}
				r := client.Record{Topic: "orders", Partition: w % partitions, Pinned: true, Value: []byte(name + strings.Repeat(".", padding))}
				if _, err := p.Produce(ctx, r); err != nil {
					return
				}
				mu.Lock()
				if acknowledged = append(acknowledged, name); len(acknowledged) == n {
					close(enough)
				}
				mu.Unlock()
			}
		})
	}
	go func() {
		writers.Wait()
		close(stopped)
	}()
	select {
	case <-enough:
	case <-stopped:
		c.t.Fatalf("only %d writes were acknowledged", len(acknowledged))
	}
	c.loseCaches()
	cancel()
	<-stopped
	return acknowledged
}

// keepPaying runs transactions until the first commit after a call of stop, which returns the committed values.
func (c *loopCluster) keepPaying() (stop func() []string) {
	tx := c.txnProducer()
	stopping, cancel := context.WithCancel(c.ctx)
	var committed []string
	ended := make(chan error, 1)
	go func() {
		for n := 0; ; n++ {
			value := fmt.Sprint(n)
			err := tx.Transact(c.ctx, func() error {
				defer time.Sleep(time.Duration(n%4) * 20 * time.Millisecond) // so that a cut often finds it unflushed
				return pay(c.ctx, tx, value)
			})
			if err == nil {
				committed = append(committed, value)
			}
			retry := errors.Is(err, client.ErrTxnAbort) && c.ctx.Err() == nil
			if !retry && (err != nil || stopping.Err() != nil) {
				ended <- err
				return
			}
		}
	}()
	return func() []string {
		cancel()
		noError(c.t, <-ended)
		return committed
	}
}
