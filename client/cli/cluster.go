package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// Cluster is the command `teralog cluster`.
func Cluster(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "cluster", []subcommand{
		{"init", "write the certificates and configuration of a new, secure cluster", clusterInit},
		{"health|status|info", "show what keeps the cluster from serving, and what helps", clusterHealth},
		{"rebalance", "even out topics, disk use and traffic", clusterRebalance},
		{"moves", "show, await or cancel the moves in progress", clusterMoves},
		{"throttle", "show or change the rate limit of moves", clusterThrottle},
		{"settings", "show or change the log level, limits and throttles of brokers", clusterSettings},
		{"keys", "show the keys of the object stores, and what still needs each", clusterKeys},
		{"logins", "show whether the cluster requires logins, or turn that off", clusterLogins},
		{"export", "print topics, group settings, users, ACLs and quotas as a file", clusterExport},
		{"apply", "change the cluster to match such a file", clusterApply},
		{"voters", "show or change the brokers that vote on the metadata", clusterVoters},
		{"upgrade", "raise the feature level after a rolling upgrade", clusterUpgrade},
		{"recover", "continue from a stopped survivor after the loss of the quorum", clusterRecover},
	}, args, in, out, notes)
}

// clusterRecover stands in for broker.Recover, which this package may not import.
func clusterRecover(context.Context, []string, io.Reader, io.Writer, io.Writer) error {
	return usageError("cluster recover works on a broker's files, and needs the teralog binary")
}

// A healthReport is the output of cluster health.
type healthReport struct {
	Healthy         bool          `json:"healthy"`
	Cluster         string        `json:"cluster"`
	Controller      wire.NodeID   `json:"controller"`
	Level           int16         `json:"feature_level"`
	Nodes           int           `json:"nodes"`
	Down            []wire.NodeID `json:"nodes_down"`
	Partitions      int32         `json:"partitions"`
	Offline         int32         `json:"offline_partitions"`
	UnderReplicated int32         `json:"under_replicated_partitions"`
	UnderMinISR     int32         `json:"under_min_isr_partitions"`
	Moving          int32         `json:"moving_partitions"`
	Problems        []string      `json:"problems"`
	Warnings        []string      `json:"warnings"`
	Findings        []findingJSON `json:"findings"`
}

type findingJSON struct {
	Kind     string      `json:"kind"`
	Severity string      `json:"severity"`
	Node     wire.NodeID `json:"node"`
	Cause    string      `json:"cause"`
	Command  string      `json:"command"`
}

func (f findingJSON) text() string {
	if f.Node == wire.NoNode {
		return f.Cause
	}
	return fmt.Sprintf("node %d: %s", f.Node, f.Cause)
}

// newHealthReport turns the problems of the ignored kinds into warnings.
func newHealthReport(resp *wire.HealthResponse, ignored []string) healthReport {
	d := &resp.Cluster
	h := healthReport{
		Cluster: d.Cluster.String(), Controller: d.Controller, Level: d.Level, Nodes: len(d.Nodes), Down: []wire.NodeID{},
		Partitions: d.Partitions, Offline: d.Offline, UnderReplicated: d.UnderReplicated, UnderMinISR: d.UnderMinISR, Moving: d.Moving,
		Problems: []string{}, Warnings: []string{}, Findings: []findingJSON{},
	}
	for _, n := range d.Nodes {
		if !n.Up {
			h.Down = append(h.Down, n.ID)
		}
	}
	for _, f := range resp.Findings {
		texts := &h.Problems
		if f.Severity == wire.SeverityWarning || slices.Contains(ignored, f.Kind) {
			f.Severity, texts = wire.SeverityWarning, &h.Warnings
		}
		j := findingJSON{f.Kind, f.Severity.String(), f.Node, f.Cause, f.Command}
		h.Findings, *texts = append(h.Findings, j), append(*texts, j.text())
	}
	h.Healthy = len(h.Problems) == 0
	return h
}

func (h healthReport) table() *table {
	t := newTable("status", "healthy")
	if !h.Healthy {
		t = newTable("status", "unhealthy")
	}
	t.row("cluster", h.Cluster)
	t.row("feature level", h.Level)
	t.row("controller", formatNodes(h.Controller))
	t.row("nodes", fmt.Sprintf("%d of %d up", h.Nodes-len(h.Down), h.Nodes))
	t.row("partitions", fmt.Sprintf("%d (%d offline, %d under-replicated, %d below min.insync.replicas, %d moving)",
		h.Partitions, h.Offline, h.UnderReplicated, h.UnderMinISR, h.Moving))
	for _, f := range h.Findings {
		t.row(f.Severity, fmt.Sprintf("%s [%s]", f.text(), f.Kind))
		if f.Command != "" {
			t.row("  run", f.Command)
		}
	}
	return t
}

func clusterHealth(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog cluster health [flags]

Checks brokers, disks, partitions, coordinators, tiered storage and mirrors.
Exits with 10 while there is a problem; warnings do not change the exit code.

  teralog cluster health --watch
  teralog cluster health --exit-when-healthy --deadline 10m    # between the steps of a rolling restart
  teralog cluster health --without-rack b       # exits with 10 if its loss would stop anything
`, out)
	watch := f.Bool("watch", false, "keep running and print each change")
	until := f.Bool("exit-when-healthy", false, "wait until the cluster is healthy; into a file or pipe, print only the last report")
	deadline := f.Duration("deadline", 0, "with --exit-when-healthy: exit with 10 after this long, and until then also wait for unreachable brokers")
	var ignored, racks, nodes list
	f.Var(&racks, "without-rack", "say instead what would stop without this rack; may be repeated")
	f.Var(&nodes, "without-node", "say instead what would stop without these nodes")
	f.Var(&ignored, "ignore", "kinds of problems that count only as warnings, such as mirror_failed")
	f.Alias("watch", "w")
	f.Alias("exit-when-healthy", "wait")
	return f.runLocal(ctx, args, 0, 0, func([]string) error {
		w := &healthWatch{f: f, notes: notes, watch: *watch, until: *until, ignored: strings.Split(strings.Join(ignored, ","), ",")}
		w.onlyLast = *until && !*watch && !isTerminal(out)
		switch {
		case *deadline < 0 || *deadline > 0 && !*until:
			return usageError("--deadline needs --exit-when-healthy and a positive time")
		case len(racks)+len(nodes) == 0:
			return w.run(ctx, *deadline)
		case *watch || *until || len(ignored) > 0:
			return usageError("--without-rack and --without-node exclude --watch, --exit-when-healthy and --ignore")
		}
		return f.connect(ctx, func(c *client.Client) error { return predictOutage(ctx, c, f, racks, nodes) })
	})
}

// A healthWatch gets and prints the reports of one cluster health command.
type healthWatch struct {
	f            *flags
	notes        io.Writer
	watch, until bool
	onlyLast     bool // print one report at the end, and not each change
	ignored      []string

	last *healthReport // nil before the first, and after a failure under watch
}

// run ends after the deadline at the latest, unless that is 0.
func (w *healthWatch) run(ctx context.Context, deadline time.Duration) (err error) {
	attempt := func(ctx context.Context) error {
		return w.f.connect(ctx, func(c *client.Client) error {
			return pollUntil(ctx, func() (bool, error) { return w.poll(ctx, c) })
		})
	}
	if deadline == 0 {
		err = attempt(ctx)
	} else {
		err = w.healthyWithin(ctx, deadline, attempt)
	}
	if w.onlyLast && w.last != nil {
		return cmp.Or(err, w.f.print(w.last, w.last.table()))
	}
	return err
}

func (w *healthWatch) poll(ctx context.Context, c *client.Client) (done bool, _ error) {
	resp, err := c.Health(ctx)
	if err != nil && w.watch && ctx.Err() == nil {
		fmt.Fprintln(w.notes, err)
		w.last = nil
		return false, nil
	} else if err != nil {
		return false, err
	}
	h, watching := newHealthReport(resp, w.ignored), w.watch || w.until
	if !w.onlyLast && !reflect.DeepEqual(&h, w.last) {
		if watching && !w.f.json() {
			fmt.Fprintf(w.f.out, "--- %s\n", time.Now().UTC().Format(time.RFC3339))
		}
		err = w.f.print(h, h.table())
	}
	w.last = &h
	if !watching && !h.Healthy {
		return true, &exitError{Code: exitUnhealthy, Err: err}
	}
	return !watching || w.until && h.Healthy, err
}

// maxExpiredAttempts lets a broker with an expired certificate finish a reload, for which the signal's sender does not wait.
const maxExpiredAttempts = 11

// healthyWithin repeats a wait for health while no broker responds, as just after a restart.
func (w *healthWatch) healthyWithin(ctx context.Context, limit time.Duration, wait func(context.Context) error) error {
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cause, expired := "", 0
	err := pollUntil(bounded, func() (bool, error) {
		before := w.last
		err := wait(bounded)
		refused := errors.Is(err, wire.CodeDenied) || errors.Is(err, wire.CodeUnauthenticated) || errors.As(err, new(*tls.CertificateVerificationError))
		if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
			expired++
			refused = expired == maxExpiredAttempts
		}
		if err == nil || refused || errors.As(err, new(*exitError)) {
			return true, err
		}
		if bounded.Err() == nil {
			cause = ": " + err.Error()
		} else if w.last != before && w.last != nil && !w.last.Healthy {
			cause = ": " + printable(w.last.Problems[0])
		}
		return false, nil
	})
	if err != nil && bounded.Err() != nil && ctx.Err() == nil {
		return &exitError{Code: exitUnhealthy, Err: fmt.Errorf("the cluster has not become healthy within %v%s", limit, cause)}
	}
	return err
}

// settleTimeout bounds the wait for a change that copies no data.
const settleTimeout = 30 * time.Second

// awaitSettled polls for the effect of a change that was accepted.
func awaitSettled(ctx context.Context, what string, done func() (bool, error)) error {
	limited, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	if err := pollUntil(limited, done); err != nil {
		return fmt.Errorf("the change was accepted, but waiting for %s failed: %w", what, err)
	}
	return nil
}

func awaitCluster(ctx context.Context, c *client.Client, what string, done func(*wire.DescribeClusterResponse) bool) error {
	return awaitSettled(ctx, what, func() (bool, error) {
		d, err := c.DescribeCluster(ctx)
		return err == nil && d.Controller != wire.NoNode && done(d), err
	})
}

func votersOf(d *wire.DescribeClusterResponse) (voters []wire.NodeID) {
	for _, n := range d.Nodes {
		if n.Voter {
			voters = append(voters, n.ID)
		}
	}
	return voters
}

func clusterVoters(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog cluster voters [NODES] [flags]

Shows the voters, or changes them. Three voters survive the loss of one, and
five the loss of two. A change that would leave no majority running is refused.

  teralog cluster voters --add 4,5
  teralog cluster voters --add 4 --remove 1
  teralog cluster voters 2,3,4
`, out)
	var add, remove, chosen nodeList
	f.Var(&add, "add", "node numbers of the brokers to add")
	f.Var(&remove, "remove", "node numbers of the brokers to remove")
	dry := f.Bool("dry-run", false, "only check the change")
	return f.run(ctx, args, 0, 64, func(c *client.Client, args []string) error {
		d, err := c.DescribeCluster(ctx)
		if err != nil {
			return err
		}
		if len(args) == 0 {
			chosen = votersOf(d)
		} else if err := chosen.Set(strings.Join(args, ",")); err != nil {
			return err
		}
		for _, n := range remove {
			if nodeIn(d, n) == nil {
				return unknownNode(n)
			}
		}
		voters := slices.DeleteFunc(slices.Concat[[]wire.NodeID](chosen, add), func(n wire.NodeID) bool { return slices.Contains(remove, n) })
		slices.Sort(voters)
		if voters = slices.Compact(voters); len(voters) == 0 {
			return usageError("a cluster needs at least one voter")
		}
		if len(args)+len(add)+len(remove) > 0 {
			if err = c.SetVoters(ctx, voters, *dry); err == nil && !*dry {
				err = awaitCluster(ctx, c, "the new voters", func(d *wire.DescribeClusterResponse) bool { return slices.Equal(votersOf(d), voters) })
			}
		}
		if err != nil {
			return err
		}
		return f.report(map[string]any{"voters": voters, "dry_run": *dry}, "the voters %s %s", tense(*dry, "would be", "are"), formatNodes(voters...))
	})
}
