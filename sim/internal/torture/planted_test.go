package torture

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/internal/ledger"
	"github.com/teralog/teralog/sim/testcluster"
)

// wantFinding runs a workload briefly against a correct broker in memory. It then
// appends the values that plant returns to topic, as a faulty broker would have
// exposed them, and expects verify to report the finding, or nothing if that is empty.
func wantFinding(t *testing.T, newWorkload func(*client.Client, uint64) workload, topic, finding string, plant func(workload) [][]byte) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		brokers := testcluster.Start(t, 1)
		c, err := client.New(client.Options{Servers: brokers.Addrs(), Dialer: brokers.Net})
		must(err)
		defer c.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		w := newWorkload(c, 1)
		must(w.setUp(ctx))
		running, stop := context.WithCancel(ctx)
		defer stop()
		ended := make(chan error, 1)
		go func() { ended <- w.run(running) }()
		brokers.Await("the workload makes progress", func() bool { return w.progress() > 0 })
		stop()
		<-ended
		p, err := c.NewProducer(client.ProducerOptions{})
		must(err)
		defer p.Close()
		for _, value := range plant(w) {
			_, err := p.Produce(ctx, client.Record{Topic: topic, Value: value})
			must(err)
		}
		if _, err := w.verify(ctx); (err == nil) != (finding == "") || !strings.Contains(fmt.Sprint(err), finding) {
			t.Errorf("found %v, want %q", err, finding)
		}
	})
}

func TestBankFindsPlantedAnomalies(t *testing.T) {
	f := func(finding string, fenced, committed bool, visible int) {
		t.Helper()
		wantFinding(t, newBank, bankOutput, finding, func(w workload) (values [][]byte) {
			b, worker := w.(*bank), new(ledger.Instance)
			a := b.Begin(worker, []ledger.Transfer{{}})
			if fenced {
				b.Fence(worker)
			}
			b.Committing(a)
			b.Ended(a, committed)
			for _, p := range a.Postings[:visible] {
				values = append(values, []byte(p.String()))
			}
			return values
		})
	}
	f("", false, false, 0)
	f("aborted read", false, false, 2)
	f("partial commit", false, true, 1)
	f("zombie write", true, true, 2)
	f("not exactly once", false, true, 2)
}

func TestDelaysFindPlantedAnomalies(t *testing.T) {
	f := func(finding string, due time.Duration, deliveries int) {
		t.Helper()
		wantFinding(t, newDelays, delayTopic, finding, func(w workload) (values [][]byte) {
			n, value := w.(*delays).Add(time.Now().Add(due).UnixMilli())
			w.(*delays).Set(n, ledger.Scheduled)
			for range deliveries {
				values = append(values, value)
			}
			return values
		})
	}
	f("", 0, 1)
	f("ms early", time.Second, 1)
	f("was lost", 0, 0)
	f("delivered twice", 0, 2)
}

// TestLoggedErrorsNeedACause accepts an error only during the fault that explains
// it and the next one.
func TestLoggedErrorsNeedACause(t *testing.T) {
	n, log := &node{dir: t.TempDir()}, ""
	x := &torture{nodes: []*node{n}}
	f := func(text, expected string, ok bool) {
		t.Helper()
		log += text
		if err := os.WriteFile(n.log(), []byte(log), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := x.checkLogs(expected); (err == nil) != ok {
			t.Errorf("%q while %q is expected: %v", text, expected, err)
		}
	}
	const loss = "level=ERROR " + logPossibleLoss + "\n"
	f("level=ERROR "+logNeverCreated+"1\n", "", false)
	f("level=ERROR "+logNeverCreated+"1\n", logDiskFull, true)
	f(loss, logDiskFull, false)
	f("level=ERROR ", "", true) // the rest of the line follows
	f(logPossibleLoss+"\n", logPossibleLoss, true)
	f(loss, "", true)
	f(loss, "", false)
	f("panic: "+logDiskFull+"\n", logDiskFull, false)
}
