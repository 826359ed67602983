package teralogtest_test

import (
	"bytes"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/teralogtest"
	"github.com/teralog/teralog/sim/testenv"
)

func must[T any](v T, err error) T {
	ok(err)
	return v
}

func ok(err error) {
	if err != nil {
		panic(err)
	}
}

func equal(t *testing.T, got, want any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func TestLeavesNothingBehind(t *testing.T) {
	t.Run("first", func(t *testing.T) { teralogtest.Start(t, teralogtest.Brokers(1)) }) // takes the spare descriptors
	defer debug.SetGCPercent(debug.SetGCPercent(-1))                                    // or finalizers would close what leaks
	descriptors := func() int {
		open, _ := os.ReadDir("/proc/self/fd") // none on other systems
		return len(open)
	}
	before, openBefore := runtime.NumGoroutine(), descriptors()
	var addrs []string
	t.Run("cluster", func(t *testing.T) {
		c := teralogtest.Start(t, teralogtest.Topic("t", 1))
		addrs = append(c.Servers(), c.KafkaServers()...)
		produce(t, c, "a")
		c.KillLeader("t", 0)
		c.LoseTxnCommit("")
	})
	// The last ones have been told to end, but may need to be scheduled.
	for began := time.Now(); runtime.NumGoroutine() > before || descriptors() > openBefore; time.Sleep(time.Millisecond) {
		if time.Since(began) > time.Minute {
			stacks := make([]byte, 1<<20)
			t.Fatalf("%d more descriptors, and these goroutines:\n%s", descriptors()-openBefore, stacks[:runtime.Stack(stacks, true)])
		}
	}
	for _, addr := range addrs {
		must(net.Listen("tcp", addr)).Close()
	}
	flag.VisitAll(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			t.Errorf("the flag %s is registered", f.Name)
		}
	})
}

// A killed broker's goroutines find their disk and sockets gone, which is nothing that a user could act on.
func TestKilledBrokersLogNothing(t *testing.T) {
	testenv.Medium(t)
	t.Parallel()
	var log bytes.Buffer
	logger := slog.New(slog.NewTextHandler(&log, nil))
	t.Run("cluster", func(t *testing.T) {
		c := teralogtest.Start(t, teralogtest.Topic("t", 1), teralogtest.Logger(logger))
		produce(t, c, "a")
		c.KillLeader("t", 0)
		c.Restart()
	})
	logger.Info("end") // its lock orders the brokers' writes before the read
	if text := log.String(); strings.Contains(text, "the disk was stopped") || !strings.Contains(text, "broker=3") {
		t.Error(text)
	}
}

// A panicking test lets another see its failure.
type panicking struct{ testing.TB }

func (panicking) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func TestMisuse(t *testing.T) {
	t.Parallel()
	f := func(want string, do func()) {
		t.Helper()
		defer func() {
			if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
				t.Errorf("got %s, want %s", got, want)
			}
		}()
		do()
	}
	start := func(o teralogtest.Option) func() {
		return func() { teralogtest.Start(panicking{t}, teralogtest.Brokers(1), o) }
	}

	f("1 to 5 brokers", start(teralogtest.Brokers(0)))
	f("not key=value", start(teralogtest.Topic("t", 1, "compact")))
	f(`topic "a b"`, start(teralogtest.Topic("a b", 1)))
	f("does not take", start(teralogtest.Setting("kafka-listen", "127.0.0.1:0")))
	f("colour", start(teralogtest.Setting("colour", "red")))

	c := teralogtest.Start(panicking{t}, teralogtest.Brokers(1), teralogtest.Topic("t", 1))
	f("no majority", func() { c.KillLeader("t", 0) })
	f("no topic", func() { c.KillLeader("u", 0) })
	f("partitions 0 to 0", func() { c.KillLeader("t", -1) })
	f("positive", func() { c.Throttle(0) })
	f("group", func() { c.Rebalance("") })
	f("not -1s", func() { c.AdvanceClock(-time.Second) })
	c.AdvanceClock(99 * year)
	f("days ahead", func() { c.AdvanceClock(2 * year) })
	lost := c.LoseOffsetCommit("g")
	c.Clear()
	f("cleared before it fired", lost.Wait)
}

func BenchmarkStart(b *testing.B) {
	for _, n := range []int{1, 3} {
		b.Run(fmt.Sprint("brokers=", n), func(b *testing.B) {
			for b.Loop() {
				teralogtest.Start(b, teralogtest.Brokers(n), teralogtest.Topic("t", 3))
			}
		})
	}
}
