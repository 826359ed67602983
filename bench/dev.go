package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/internal/api/fault"
	"github.com/teralog/teralog/internal/testkit/launch"
	"github.com/teralog/teralog/wire"
)

const devHelp = `Usage: teralog dev [flags] [-- SERVE-FLAGS]

Runs a cluster on this machine until Ctrl-C, and prints the process id and
addresses of each broker. Kill one to watch a failover. A port that is in use is
replaced by a free one. Flags after -- are passed to every broker.

  teralog dev --nodes 3
  teralog dev --data-dir ./cluster --restart-after 10s

Commands:
  fault  inject faults into the running cluster
`

type devBroker struct {
	Node    int    `json:"node"`
	PID     int    `json:"pid"`
	Address string `json:"address"`
	Kafka   string `json:"kafka"`
	Console string `json:"console"`
	Log     string `json:"log"`
}

// StartDevChild is StartChild for a broker that accepts faults: it runs `teralog dev broker`.
func StartDevChild(dir, listen string, flags ...string) (*Broker, error) {
	p, err := cluster.SpawnDev(dir, listen, flags...)
	return (*Broker)(p), err
}

// Dev is the command `teralog dev`.
func Dev(ctx context.Context, args []string, start Start, out, notes io.Writer) error {
	f := cmdline.NewFlags(devHelp)
	config, format := cluster.Config{Start: start.process}, "table"
	f.IntVar(&config.Nodes, "nodes", 3, "number of brokers")
	f.StringVar(&config.Dir, "data-dir", "", "keep the data in this directory and use it again (by default it is removed at exit)")
	f.IntVar(&config.Port, "port", 7400, "client port of broker 1, which the others follow; 0: any free ports")
	kafkaPort := f.Int("kafka-port", 9092, "Kafka port of broker 1; see --port")
	httpPort := f.Int("http-port", 7480, "console and metrics port of broker 1; see --port")
	restart := f.Duration("restart-after", 0, "restart a broker this long after it exits (by default it stays down)")
	f.Output(&format, "table or json", "table", "json")
	var serveFlags, kafka []string
	if i := slices.Index(args, "--"); i >= 0 {
		args, serveFlags = args[:i], args[i+1:]
	}
	config.Flags = func(node int) []string {
		kafka = append(kafka, launch.Address(*kafkaPort, node))
		return append([]string{"--http", launch.Address(*httpPort, node), "--http-actions", "local", "--http-records", "local", "--kafka-listen", kafka[node-1]}, serveFlags...)
	}
	return f.Run(ctx, args, out, func() error {
		if min(config.Port, *kafkaPort, *httpPort) < 0 || max(config.Port, *kafkaPort, *httpPort) > math.MaxUint16 {
			return cmdline.Usage(errors.New("a port is 0 to 65535"))
		}
		return runCluster(ctx, config, func(c *cluster.Cluster) error {
			events := log.New(notes, "", 0)
			if config.Port != 0 && !strings.HasSuffix(c.Servers()[0], fmt.Sprint(":", config.Port)) {
				events.Printf("port %d is in use; set TERALOG_SERVERS to reach this cluster", config.Port)
			}
			if err := printBrokers(out, format, c, kafka); err != nil {
				return err
			}
			noteStoredFaults(ctx, c, events)
			var all sync.WaitGroup
			for i := range config.Nodes {
				all.Go(func() { superviseBroker(ctx, c, i+1, *restart, events) })
			}
			all.Wait()
			<-ctx.Done() // brokers restarted by hand still use the directory
			return nil
		})
	})
}

// consoleURL asks the listener for its scheme, since http-tls can come from a flag, a file or
// the environment. A TLS listener refuses a plaintext request with 400, or resets it.
func consoleURL(addr string) string {
	probe := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := probe.Get("http://" + addr + "/healthz")
	if err == nil {
		resp.Body.Close()
	}
	if errors.Is(err, syscall.ECONNRESET) || err == nil && resp.StatusCode == http.StatusBadRequest {
		return "https://" + addr
	}
	return "http://" + addr
}

func printBrokers(out io.Writer, format string, c *cluster.Cluster, kafka []string) error {
	var brokers []devBroker
	for i, addr := range c.Servers() {
		p := c.Process(i + 1)
		brokers = append(brokers, devBroker{i + 1, p.PID, addr, kafka[i], consoleURL(p.HTTP), filepath.Join(c.Dir(i+1), "broker.log")})
	}
	servers := strings.Join(c.Servers(), ",")
	if format == "json" {
		return json.NewEncoder(out).Encode(map[string]any{"servers": servers, "brokers": brokers})
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NODE\tPID\tADDRESS\tKAFKA\tCONSOLE\tLOG")
	for _, b := range brokers {
		fmt.Fprintf(w, "%d\t%d\t%s\t%s\t%s\t%s\n", b.Node, b.PID, b.Address, b.Kafka, b.Console, b.Log)
	}
	fmt.Fprintf(w, "\nready: Ctrl-C stops the cluster. In another terminal:\n  export TERALOG_SERVERS=%s\n", servers)
	return w.Flush()
}

// noteStoredFaults reports what an earlier run left in force. With logins it cannot tell.
func noteStoredFaults(ctx context.Context, c *cluster.Cluster, events *log.Logger) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	s, err := fault.Cluster{Servers: c.Servers()}.State(ctx)
	if err != nil {
		return
	}
	if f := s.Find(fault.Fault.Active); f != nil {
		events.Printf("the fault %v is active; `teralog dev fault clear` ends it", f)
	}
	if s.Ahead() > 0 {
		events.Printf("the delay clock is %v ahead; `teralog dev fault reset-clock` undoes that", s.Ahead())
	}
}

// superviseBroker reports each exit of a broker, and restarts it on request, or after
// delay unless that is 0.
func superviseBroker(ctx context.Context, c *cluster.Cluster, node int, delay time.Duration, events *log.Logger) {
	requests := fault.DevHost(filepath.Dir(c.Dir(node)))
	for {
		select {
		case <-c.Process(node).Exited:
		case <-ctx.Done():
			return
		}
		c.Kill(node)                            // marks it as down
		requests.TakeRestart(wire.NodeID(node)) // one from before the exit is stale
		if delay <= 0 {
			events.Printf("broker %d exited; to start it again, run `teralog dev fault restart`, or without a majority:\n  teralog %s",
				node, shellQuote(cluster.DevArgs(c.Dir(node), c.Args(node))))
		} else {
			events.Printf("broker %d exited; restarting it in %v", node, delay)
		}
		for exited := time.Now(); ctx.Err() == nil && (delay <= 0 || time.Since(exited) < delay) && !requests.TakeRestart(wire.NodeID(node)); {
			host.Pause(ctx, 20*time.Millisecond)
		}
		if ctx.Err() != nil {
			return
		}
		if err := c.Restart(node); err != nil {
			events.Printf("broker %d: %v", node, err)
			return
		}
		events.Printf("broker %d is running again, pid %d", node, c.Process(node).PID)
	}
}

var shellSafe = regexp.MustCompile(`^[\w@:,./=-]+$`)

func shellQuote(args []string) string {
	words := slices.Clone(args)
	for i, w := range words {
		if !shellSafe.MatchString(w) {
			words[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}

// runCluster calls f with a running cluster. Without config.Dir, its files are
// temporary.
func runCluster(ctx context.Context, config cluster.Config, f func(*cluster.Cluster) error) (err error) {
	if config.Nodes < 1 || config.Nodes > cluster.MaxNodes {
		return cmdline.Usage(fmt.Errorf("--nodes %d: expected 1 to %d", config.Nodes, cluster.MaxNodes))
	}
	end := (*cluster.Cluster).Close
	if config.Dir == "" {
		if config.Dir, err = os.MkdirTemp("", "teralog-cluster-"); err != nil {
			return err
		}
		defer os.RemoveAll(config.Dir)
		end = (*cluster.Cluster).KillAll
	}
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(config.Dir, "~/") {
		config.Dir = filepath.Join(home, config.Dir[2:])
	}
	c, err := cluster.Start(ctx, config)
	if err != nil {
		return err
	}
	return errors.Join(f(c), end(c))
}
