package bench

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/bench/internal/scored"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
)

func TestFailoverCommand(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("starts six broker processes")
	}
	dir := t.TempDir()
	var out bytes.Buffer
	err := Run(t.Context(), []string{"failover", "--signal", "kill", "--partitions", "3", "--dir", dir, "-ojson"}, StartChild, nil, &out, io.Discard)
	var got struct{ Figures []scored.Score }
	if err != nil || json.Unmarshal(out.Bytes(), &got) != nil || len(got.Figures) != 2 || got.Figures[1].Value <= 0 {
		t.Fatalf("%v: %s", err, &out)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Fatalf("left behind: %v", left)
	}
}

// The workload writes its requests for cuts itself, so only a run shows that a source still takes them.
func TestTakeoverCommand(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("starts six broker processes")
	}
	var out bytes.Buffer
	err := Run(t.Context(), []string{"takeover", "--pending", "100", "--rounds", "2", "--dir", t.TempDir(), "-ojson"}, StartChild, nil, &out, io.Discard)
	var got struct{ Figures []scored.Score }
	if err != nil || json.Unmarshal(out.Bytes(), &got) != nil || len(got.Figures) != 3 {
		t.Fatalf("%v: %s", err, &out)
	}
}

// A dev cluster restarts a killed broker, and keeps its records between runs.
func TestDev(t *testing.T) {
	testenv.Medium(t)
	if testing.Short() {
		t.Skip("starts seven broker processes")
	}
	args := []string{"--data-dir", t.TempDir(), "--port", "0", "--kafka-port", "0", "--http-port", "0", "--restart-after", "1ms", "-o", "json"}
	run := func(use func(c *client.Client, brokers []devBroker, notes *bufio.Scanner) error) {
		t.Helper()
		ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
		defer stop()
		r, w := io.Pipe()
		go func() { w.CloseWithError(Dev(ctx, args, StartChild, w, w)) }()
		lines := bufio.NewScanner(r)
		var ready struct {
			Servers string
			Brokers []devBroker
		}
		if !lines.Scan() || json.Unmarshal(lines.Bytes(), &ready) != nil || len(ready.Brokers) != 3 {
			t.Fatal(lines.Text(), lines.Err())
		}
		c, err := client.New(client.Options{Servers: strings.Split(ready.Servers, ",")})
		if err == nil {
			err = errors.Join(use(c, ready.Brokers, lines), c.Close())
		}
		stop()
		if _, exit := io.ReadAll(r); err != nil || exit != nil {
			t.Fatal(err, exit)
		}
	}
	var written []int
	run(func(c *client.Client, brokers []devBroker, notes *bufio.Scanner) (err error) {
		resp, err := http.Post(brokers[1].Console+"/api/topics", "application/json", strings.NewReader(`{"topic":"t","partitions":3}`))
		if err != nil {
			return err
		}
		if resp.Body.Close(); resp.StatusCode != http.StatusOK {
			return errors.New("an action without a login: " + resp.Status)
		}
		written, _, err = scored.WriteThrough(t.Context(), c, &loadgen.Load{Topic: "t", Partitions: 3}, func() error {
			return syscall.Kill(brokers[0].PID, syscall.SIGKILL)
		})
		notes.Scan() // the exit
		if !notes.Scan() || !strings.HasPrefix(notes.Text(), "broker 1 is running again") {
			t.Errorf("after the kill: %q", notes.Text())
		}
		return err
	})
	run(func(c *client.Client, _ []devBroker, _ *bufio.Scanner) error {
		if scored.CheckCounters(t.Context(), c, "t", []int{written[0] + 1, written[1], written[2]}) == nil {
			t.Error("a missing record goes unnoticed")
		}
		return scored.CheckCounters(t.Context(), c, "t", written)
	})
	for nodes, want := range map[string]string{"5": "holds a cluster of 3 nodes", "0": "expected 1 to"} {
		if err := Dev(t.Context(), append(args, "--nodes", nodes), StartChild, io.Discard, io.Discard); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("--nodes %s: %v", nodes, err)
		}
	}
}
