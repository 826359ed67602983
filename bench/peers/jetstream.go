package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/bench/peers/measure"
)

// jetStream is NATS JetStream with one stream in files, driven
// by `nats bench`. Server and tool are built from the versions in go.mod.
func jetStream(ctx context.Context, bin string) (system, error) {
	if _, _, err := measure.Drive(ctx, "go", "build", "-o", bin, "github.com/nats-io/nats-server/v2", "github.com/nats-io/natscli/nats"); err != nil {
		return system{}, err
	}
	j := &jet{server: filepath.Join(bin, "nats-server"), tool: filepath.Join(bin, "nats")}
	server, _, err := measure.Drive(ctx, j.server, "--version")
	if err != nil {
		return system{}, err
	}
	tool, _, err := measure.Drive(ctx, j.tool, "--version")
	if err != nil {
		return system{}, err
	}
	version := fmt.Sprintf("%s, nats %s", strings.TrimPrefix(lastWord(server), "v"), lastWord(tool))
	return system{name: "jetstream", version: version, start: j.start, ways: j.ways, connect: j.connect}, nil
}

func lastWord(out []byte) string {
	words := strings.Fields(string(out))
	if len(words) == 0 {
		return "unknown"
	}
	return words[len(words)-1]
}

type jet struct{ server, tool string }

const stream = "peers"

func (j *jet) start(ctx context.Context, dir string, l load) (*server, error) {
	interval := "2m" // the default
	if l.sync {
		interval = "always"
	}
	s, err := startCluster(l.replicas(), func(i int, addr string, peers []string) (*server, error) {
		base := filepath.Join(dir, strconv.Itoa(i))
		text := fmt.Sprintf("server_name: %q\nlisten: %q\njetstream { store_dir: %q, sync_interval: %s }\n", fmt.Sprint("n", i), addr, base, interval)
		if l.replicated {
			text += fmt.Sprintf(`cluster { name: peers, listen: %q, routes: ["nats://%s"] }`, peers[i], strings.Join(peers, `", "nats://`))
		}
		if err := os.WriteFile(base+".conf", []byte(text), 0o644); err != nil {
			return nil, err
		}
		return start(ctx, addr, base+".log", j.server, "-c", base+".conf")
	})
	if err != nil {
		return nil, err
	}
	return s.prepare(ctx, func() error {
		_, _, err := j.nats(ctx, s, "stream", "add", stream, "--subjects", stream, "--storage", "file", "--replicas", strconv.Itoa(l.replicas()),
			"--allow-batch", "--allow-fast", "--defaults", "--timeout", "1s")
		if err != nil || !l.replicated {
			return err
		}
		// Clients connect to the stream's leader, which saves JetStream a hop.
		state, err := j.describe(ctx, s)
		for i, other := range s.others {
			if state.Cluster.Leader == fmt.Sprint("n", i+1) {
				s.addr = other.addr
			}
		}
		return err
	})
}

func (j *jet) nats(ctx context.Context, s *server, args ...string) (out []byte, cpu time.Duration, err error) {
	return measure.Drive(ctx, j.tool, append([]string{"--no-context", "--server", "nats://" + s.addr}, args...)...)
}

func (j *jet) ways(l load) []way {
	ack := "written to the page cache; fsync every 2 minutes"
	if l.sync {
		ack = "fsynced (sync_interval always)"
	}
	if l.replicated {
		ack = "in the Raft log of two of three servers; fsync every 2 minutes"
	}
	produce := func(how, latency string, first int, args ...string) way {
		return way{
			how: "nats bench js pub " + how, ack: ack, latency: latency, first: first,
			drive: j.bench(append([]string{"pub"}, args...), stream, "--size", strconv.Itoa(l.size)+"B"),
			held:  j.held,
		}
	}
	fast := produce("fast, an ack every 5,000, 2 outstanding", "", 50_000, "fast", "--batch", "5000", "--max-outstanding-acks", "2")
	switch {
	case l.crowd:
		return nil
	case l.consume:
		return []way{{
			how: "nats bench js consume: callback, no acks, pulls of 5,000", ack: "read from the server's cache or the page cache",
			first: min(1_000_000, maxBytes/4/l.size) / l.replicas(), once: true,
			fill: func(ctx context.Context, s *server, records int) error {
				_, err := fast.drive(ctx, s, records)
				return err
			},
			drive: func(ctx context.Context, s *server, records int) (driven, error) {
				d, err := j.bench([]string{"consume"}, "--acks", "none", "--batch", "5000")(ctx, s, records)
				if err == nil { // the tool's consumer would go on where it ended
					_, _, err = j.nats(ctx, s, "consumer", "rm", stream, "nats-bench", "--force")
				}
				return d, err
			},
			held: j.held,
		}}
	case l.single && l.sync:
		return []way{produce("sync, 1 client", "a record", 300, "sync")}
	case l.single:
		return []way{produce("sync, 1 client", "a record", 2_000, "sync")}
	case l.sync: // what is not an atomic batch is synced message by message
		return []way{produce("atomic, batches of 1,000", "a batch", 10_000, "atomic", "--batch", "1000")}
	}
	return []way{fast, produce("async, 5,000 in flight", "a batch", 50_000, "async", "--batch", "5000")}
}

func (j *jet) bench(verb []string, args ...string) func(context.Context, *server, int) (driven, error) {
	return func(ctx context.Context, s *server, records int) (driven, error) {
		csv := filepath.Join(filepath.Dir(s.log), "bench.csv")
		all := append([]string{"bench", "js"}, verb...)
		all = append(all, args...)
		all = append(all, "--stream", stream, "--msgs", strconv.Itoa(records), "--no-progress", "--csv", csv)
		_, cpu, err := j.nats(ctx, s, all...)
		if err != nil {
			return driven{}, err
		}
		b, err := os.ReadFile(csv)
		if err != nil {
			return driven{}, err
		}
		out, err := parseNATS(b)
		out.records, out.cpu = records, cpu
		return out, err
	}
}

// parseNATS reads the table that `nats bench --csv` writes for one client. Its
// MsgCount counts some messages twice and is left alone.
func parseNATS(text []byte) (driven, error) {
	cells, err := table(text)
	if err != nil {
		return driven{}, fmt.Errorf("nats bench: %w", err)
	}
	if cells["DurationSecs"] <= 0 {
		return driven{}, errors.New("nats bench reported no DurationSecs")
	}
	return driven{
		took: time.Duration(cells["DurationSecs"] * float64(time.Second)),
		latency: latency{
			P50: cells["P50LatencyMicroSecs"], P99: cells["P99LatencyMicroSecs"],
			P999: cells["P99.9LatencyMicroSecs"], Max: cells["MaxLatencyMicroSecs"],
		},
	}, nil
}

func (j *jet) held(ctx context.Context, s *server) (int, error) {
	d, err := j.describe(ctx, s)
	return d.State.Messages, err
}

type streamDescription struct {
	State   struct{ Messages int }
	Cluster struct{ Leader string }
}

func (j *jet) describe(ctx context.Context, s *server) (d streamDescription, err error) {
	text, _, err := j.nats(ctx, s, "stream", "info", stream, "--json")
	if err != nil {
		return d, err
	}
	if err := json.Unmarshal(text, &d); err != nil {
		return d, fmt.Errorf("nats stream info: %w", err)
	}
	return d, nil
}
