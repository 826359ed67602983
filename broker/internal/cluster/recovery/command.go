package recovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/resolve"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/wire"
)

const help = `Usage: teralog cluster recover [flags]

Makes a stopped broker the only voter of a cluster that has lost a majority of its
voters for good. Whatever only the lost brokers had is lost, and they can return only
with empty directories. Stop all survivors, compare them with --dry-run, and recover
the one with the highest term, then index. Run it as the directory's owner.

  teralog cluster recover --data-dir /var/lib/teralog --dry-run
  teralog cluster recover --data-dir /var/lib/teralog --lost 1,2 --yes

Flags:
  --data-dir DIR  the broker's metadata-dir, or else its first data directory
  --lost NODES    the brokers that are gone for good (default: the other voters, unless
                  the quorum could be lost with one of them surviving)
  --dry-run       show what would happen, and change nothing
  --yes           recover
  -o, --output    text or json
`

// Command is `teralog cluster recover`. It fills in r's directory and lost brokers from
// args. dialer, if not nil, checks that the other brokers are down.
func Command(ctx context.Context, args []string, r Request, dialer wire.Dialer, out io.Writer) error {
	var format string
	f := flagset.NewUnlisted(help)
	f.StringVar(&r.Dir, "data-dir", "", "")
	f.Func("lost", "", r.addLost)
	f.Output(&format, "", "text", "json")
	dryRun, yes := f.Bool("dry-run", false, ""), f.Bool("yes", false, "")
	switch run, err := f.Parse(args, out); {
	case !run:
		return err
	case r.Dir == "":
		return exitcode.With(exitcode.Usage, errors.New("name the directory with --data-dir"))
	case !*dryRun && !*yes:
		return exitcode.With(exitcode.Usage, errors.New("a recovery can lose records and cannot be undone; see --dry-run, then add --yes"))
	}
	p, err := r.Plan()
	if err == nil && p.Needed && !*dryRun {
		if len(r.Lost) == 0 && p.anotherVoterMaySurvive() {
			return exitcode.With(exitcode.Usage, fmt.Errorf("name the brokers that are gone with --lost, since any of the voters %v may have survived", p.Voters))
		}
		if err = p.checkStopped(ctx, dialer); err == nil {
			p, err = r.Recover()
		}
	}
	if err != nil {
		return err
	}
	if format == "json" {
		return json.NewEncoder(out).Encode(p)
	}
	_, err = io.WriteString(out, p.text())
	return err
}

func (r *Request) addLost(list string) error {
	for word := range strings.SplitSeq(list, ",") {
		node, err := strconv.ParseUint(strings.TrimSpace(word), 10, 31)
		if err != nil {
			return errors.New("expected node numbers, such as 1,2")
		}
		r.Lost = append(r.Lost, wire.NodeID(node))
	}
	return nil
}

// checkStopped keeps a mistaken recovery from shutting down a working cluster. A survivor
// counts too: it may have been recovered already, or have become a voter since.
func (p *Plan) checkStopped(ctx context.Context, dialer wire.Dialer) error {
	var probes sync.WaitGroup
	brokers := p.image.Brokers()
	running := make([]error, len(brokers))
	for i, b := range brokers {
		addr := b.Addr(coord.ListenerPeer)
		if addr == "" || dialer == nil || b.Node == p.Node {
			continue
		}
		probes.Go(func() {
			probed := make(chan error)
			peernet.NewProber(ctx, resolve.Addr(ctx, dialer, addr))(addr, func(err error) { probed <- err })
			if <-probed == nil {
				running[i] = fmt.Errorf("node %d accepts connections at %s; stop every broker first, or just start this one if the cluster works again", b.Node, addr)
			}
		})
	}
	probes.Wait()
	return cmp.Or(ctx.Err(), cmp.Or(running...))
}

func (p *Plan) text() string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	list := func(title string, names []string) {
		if len(names) > 0 {
			line("\n%s:\n  %s", title, strings.Join(names, "\n  "))
		}
	}
	line("node       %d of cluster %s", p.Node, p.Cluster)
	line("metadata   term %d, index %d, written %s", p.Term, p.Index, cmp.Or(p.Written, "at an unknown time"))
	if !p.Needed {
		line("\nThis broker is the only voter already. Start it.")
		return b.String()
	}
	line("voters     %v\nlost       %v\nsurvivors  %v\n", p.Voters, p.Lost, p.Survivors)
	if p.Damaged {
		line("Later metadata entries are damaged. Prefer another survivor.")
	}
	line("Partitions with a survivor that was in sync at that time: %d", p.InSync)
	list("Partitions that may lose records, because no survivor was in sync", p.Behind)
	list("Partitions that stay offline, because no replica survives", p.NoReplica)
	list("Topics whose min.insync.replicas is lowered until their replicas are back", p.Lowered)
	list("Topics that commit nothing until replicas are back, or you lower min.insync.racks or min.insync.replicas", p.Blocked)
	if p.Recovered {
		line("\nNode %d is now the only voter. Start it, then the other survivors.", p.Node)
	} else {
		line("\nNothing was changed.")
	}
	return b.String()
}
