package torture

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/testkit/launch"
	"github.com/teralog/teralog/sim/internal/racknet"
	"github.com/teralog/teralog/wire"
)

const (
	soakBrokers                  = 9 // of the primary, before the expansion
	soakClientPort, soakHTTPPort = "7443", "7480"
)

// A soakSite is a cluster that is set up and changed with an operator's commands.
type soakSite struct {
	run     *soak
	name    string
	hosts   []racknet.Host
	nodes   []*node       // parallel to hosts
	serving []atomic.Bool // likewise; tells the sampler which to ask
	login   wire.Credentials
	admin   *client.Client
}

// newSoakSite deals size hosts out to the racks.
func newSoakSite(run *soak, name string, size int, racks ...int) *soakSite {
	s := &soakSite{run: run, name: name, serving: make([]atomic.Bool, size)}
	for i := range size {
		h := racknet.Host{Rack: racks[i%len(racks)], Number: i + 1}
		s.hosts = append(s.hosts, h)
		s.nodes = append(s.nodes, &node{id: wire.NodeID(h.Number), dir: s.file(fmt.Sprint("node", h.Number)),
			addr: h.IP() + ":" + soakClientPort, rack: string("abcd"[h.Rack])})
	}
	return s
}

func (s *soakSite) file(name string) string { return filepath.Join(s.run.t.dir, s.name, name) }

// command runs teralog as the site's administrator, and returns its output.
func (s *soakSite) command(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, s.run.patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, launch.Self(), args...)
	cmd.Env = []string{"TERALOG_CLIENT_PROFILES=" + s.file("profiles.json")}
	cmd.SysProcAttr = launch.ChildAttr()
	out, err := cmd.CombinedOutput()
	tail := strings.TrimSpace(string(out[max(0, len(out)-2000):]))
	if err != nil {
		return "", fmt.Errorf("%s: teralog %s: %v: %s", s.name, strings.Join(args, " "), errors.Join(err, ctx.Err()), tail)
	}
	return tail, nil
}

// operate runs a client command whose arguments have no spaces, and returns its last line.
func (s *soakSite) operate(ctx context.Context, line string) (string, error) {
	out, err := s.command(ctx, append(strings.Fields(line), "--request-timeout", clientTimeout.String())...)
	return out[strings.LastIndexByte(out, '\n')+1:], err
}

// found configures all brokers, and starts the first size of them.
func (s *soakSite) found(ctx context.Context, size int) error {
	var ips []string
	for _, h := range s.hosts {
		ips = append(ips, h.IP())
	}
	if _, err := s.command(ctx, "cluster", "init", "--dir", s.file(""), "--hosts", strings.Join(ips, ","), "--port", soakClientPort, "--http-port", soakHTTPPort); err != nil {
		return err
	}
	password, err := os.ReadFile(s.file("admin.password"))
	if err != nil {
		return err
	}
	s.login = wire.Credentials{User: "admin", Password: strings.TrimSpace(string(password))}
	if s.admin, err = s.dial(s.login); err != nil {
		return err
	}
	return s.start(ctx, s.nodes[:size]...)
}

// bootstrap returns the addresses that clients are given. In the primary, one is later decommissioned.
func (s *soakSite) bootstrap() []string { return addrs(s.nodes[:3]) }

// dial returns a client with the default back-off, so that latencies are those that users see.
func (s *soakSite) dial(login wire.Credentials) (*client.Client, error) {
	config, err := client.TLSFiles{CA: s.file("ca.crt")}.Config()
	if err != nil {
		return nil, err
	}
	return client.New(client.Options{Servers: s.bootstrap(), TLS: config, Credentials: &login, Name: "soak", RequestTimeout: clientTimeout})
}

func (s *soakSite) brokerCommand(n *node) *exec.Cmd {
	h := s.hosts[n.id-1]
	return h.Command(append([]string{launch.Self(), "sim", "rack-broker", "-rack", fmt.Sprint(h.Rack), "-config", filepath.Join(n.dir, "teralog.conf"),
		"data-dir=" + n.data(), "rack=" + n.rack, "failure-timeout=5s",
		"tier-url=s3://" + minioBucket + "/" + s.name, "tier-endpoint=http://" + minioAddr,
		"http-tls=false", "allow-insecure-auth=true", // only for the metrics
	}, s.run.settings...)...)
}

// start starts brokers, and waits until the cluster is healthy.
func (s *soakSite) start(ctx context.Context, nodes ...*node) error {
	for _, n := range nodes {
		p, err := launch.Start(n.log(), s.brokerCommand(n))
		if err != nil {
			return err
		}
		n.p = &process{p}
	}
	limited, cancel := context.WithTimeout(ctx, s.run.patience)
	defer cancel()
	for _, n := range nodes {
		if err := n.p.AwaitReady(limited); err != nil {
			return fmt.Errorf("%s %d: %w", s.name, n.id, err)
		}
		s.serving[n.id-1].Store(true)
		go s.watch(n.id, n.p)
	}
	return s.awaitHealthy(ctx)
}

// watch ends the run if a broker fails.
func (s *soakSite) watch(id wire.NodeID, p *process) {
	<-p.Exited
	if p.Err != nil {
		s.run.abort(fmt.Errorf("%s %d ended with %v: %s", s.name, id, p.Err, p.LastLine()))
	}
}

func (s *soakSite) stop(n *node) error {
	s.serving[n.id-1].Store(false)
	p := n.p
	late := time.AfterFunc(s.run.patience, func() { p.Signal(syscall.SIGQUIT) }) // logs its goroutines
	defer late.Stop()
	return p.Stop()
}

func (s *soakSite) awaitHealthy(ctx context.Context) error {
	return s.run.await(ctx, "a healthy "+s.name, func(ctx context.Context) error {
		h, err := s.admin.Health(ctx)
		if err != nil {
			return err
		}
		for _, f := range h.Findings {
			if f.Severity == wire.SeverityProblem {
				return fmt.Errorf("%s: %s", f.Kind, f.Cause)
			}
		}
		return nil
	})
}

func (s *soakSite) checkLogs() (errs error) {
	for _, n := range s.nodes {
		if n.p != nil {
			_, err := checkLog(n.log(), 0)
			errs = errors.Join(errs, err)
		}
	}
	return errs
}

func (s *soakSite) close() {
	if s.admin != nil {
		s.admin.Close()
	}
	killAll(s.nodes)
}
