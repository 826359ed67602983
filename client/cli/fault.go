package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/api/fault"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// DevFault is the command `teralog dev fault`.
func DevFault(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "dev fault", []subcommand{
		faultCommand("kill-leader TOPIC [PARTITION]", "kill the broker that leads a partition",
			"Kills the leader of a partition, by default 0, and waits for the failover.", faultKill),
		faultCommand("restart", "start the killed brokers again",
			"Starts the brokers that are down, and waits until their replicas are in sync.", faultRestart),
		faultCommand("lose-offset-commit [GROUP]", "lose the response to an offset commit",
			"The next offset commit of the group, or of any, is stored, but its connection\ncloses before the response.", faultAdd(fault.LoseOffsetCommit)),
		faultCommand("lose-txn-commit [TXN-ID]", "lose the response to a transaction's commit",
			"The next transaction with this id, or with any, commits, but its connection\ncloses before the response.", faultAdd(fault.LoseTxnCommit)),
		faultCommand("rebalance GROUP", "make a group's members release their partitions",
			"Waits until the group is stable and starts a rebalance. The fault has fired once\nthat is over.", faultAdd(fault.Rebalance)),
		faultCommand("expire-sessions GROUP", "make a group's members lose their partitions",
			"Waits until the group is stable and removes its members, which cannot commit first.\nThe fault has fired once the group is stable again.", faultAdd(fault.ExpireSessions)),
		faultCommand("throttle RATE", "limit each client's bytes per second",
			"Limits each client's writes, and its fetches, on each broker to a rate such as 10KiB,\nuntil `teralog dev fault clear`.", faultAdd(fault.Throttle)),
		faultCommand("advance-clock DURATION", "make delayed records due",
			"Moves the clock of delayed records by a duration such as 30m or 2d, and waits until\nthe due ones are delivered. Sessions, transactions and retention keep the real time.", faultAdvance),
		faultCommand("reset-clock", "return that clock to the real time",
			"Undoes advance-clock. Pending records keep their due times.", faultResetClock),
		faultCommand("wait [ID]", "wait until a fault has fired",
			"Waits until a client has met a fault, by default the latest. It fails after --request-timeout.", faultWait),
		faultCommand("ls", "list the recent faults", "Shows the recent faults, the delay clock and the brokers that are down.", faultList),
		faultCommand("clear", "lift the throttle and disarm lost commits", "Lifts the throttle, and disarms the lost commits that have not fired.", faultClear),
	}, args, in, out, notes)
}

type faultAction func(ctx context.Context, f *flags, c fault.Cluster, args []string) error

// faultCommand takes the name and the number of arguments from usage.
func faultCommand(usage, summary, help string, do faultAction) subcommand {
	words := strings.Fields(usage)
	most := len(words) - 1
	return subcommand{words[0], summary, func(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
		f := newFlags(fmt.Sprintf("Usage: teralog dev fault %s [flags]\n\n%s\n", usage, help), out)
		return f.runLocal(ctx, args, most-strings.Count(usage, "["), most, func(args []string) error {
			o, err := f.clientOptions()
			if err != nil {
				return err
			}
			if err := reach(ctx, o); err != nil {
				return f.advise(err)
			}
			ctx, cancel := context.WithTimeout(ctx, o.RequestTimeout)
			defer cancel()
			dial := rpc.DialOptions{Client: o.Name, Software: build.Version(), TLS: o.TLS, Credentials: o.Credentials}
			return do(ctx, f, fault.Cluster{Servers: o.Servers, Options: dial}, args)
		})
	}}
}

func faultKill(ctx context.Context, f *flags, c fault.Cluster, args []string) (err error) {
	var partition int64
	if len(args) > 1 {
		if partition, err = strconv.ParseInt(args[1], 10, 32); err != nil {
			return usageError("%q is not a partition number", args[1])
		}
	}
	node, err := c.KillLeader(ctx, args[0], int32(partition))
	if err != nil {
		return err
	}
	return f.report(map[string]any{"killed": node}, "killed broker %d", node)
}

func faultRestart(ctx context.Context, f *flags, c fault.Cluster, _ []string) error {
	nodes, err := c.Restart(ctx)
	if err != nil {
		return err
	}
	return f.report(map[string]any{"restarted": append([]wire.NodeID{}, nodes...)}, "all brokers are in sync; %d restarted", len(nodes))
}

func faultAdd(kind fault.Kind) faultAction {
	return func(ctx context.Context, f *flags, c fault.Cluster, args []string) (err error) {
		added := fault.Fault{Kind: kind}
		if kind == fault.Throttle {
			if added.Rate, err = units.ParseSize(strings.TrimSuffix(args[0], "/s")); err != nil {
				return usageError("%w", err)
			}
		} else if len(args) > 0 {
			added.Name = args[0]
		}
		if added, err = c.Add(ctx, added); err != nil {
			return err
		}
		return f.report(faultJSON(added), "injected fault %d: %v", added.ID, added)
	}
}

func faultJSON(f fault.Fault) map[string]any {
	return map[string]any{"id": f.ID, "kind": f.Kind, "name": f.Name, "bytes_per_second": f.Rate, "fired": f.Fired(), "active": f.Active()}
}

func faultAdvance(ctx context.Context, f *flags, c fault.Cluster, args []string) error {
	d, err := time.ParseDuration(args[0])
	if err != nil {
		d, err = units.ParseDuration(args[0]) // knows days
	}
	if err != nil {
		return usageError("%w", err)
	}
	s, err := c.AdvanceClock(ctx, d)
	if err != nil {
		return err
	}
	return f.report(delayClockJSON(s), "%s", delayClockText(s))
}

func faultResetClock(ctx context.Context, f *flags, c fault.Cluster, _ []string) error {
	s, err := c.ResetClock(ctx)
	if err != nil {
		return err
	}
	return f.report(delayClockJSON(s), "%s", delayClockText(s))
}

func delayClockJSON(s *fault.Status) map[string]any {
	return map[string]any{"now_ms": s.DelayTime(s.Wall), "ahead_ms": s.Ahead().Milliseconds()}
}

func delayClockText(s *fault.Status) string {
	return fmt.Sprintf("the delay clock shows %s, %v ahead", formatTime(s.DelayTime(s.Wall)), s.Ahead())
}

func faultWait(ctx context.Context, f *flags, c fault.Cluster, args []string) error {
	s, err := c.State(ctx)
	if err != nil {
		return err
	}
	if len(s.Faults) == 0 {
		return usageError("there is no fault to wait for")
	}
	id := s.Faults[len(s.Faults)-1].ID
	if len(args) > 0 {
		if id, err = strconv.Atoi(args[0]); err != nil {
			return usageError("%q is not the number of a fault", args[0])
		}
	}
	fired, err := c.Wait(ctx, id)
	if err != nil {
		return err
	}
	return f.report(faultJSON(fired), "fault %d has fired: %v", id, fired)
}

func faultList(ctx context.Context, f *flags, c fault.Cluster, _ []string) error {
	s, err := c.State(ctx)
	if err != nil {
		return err
	}
	rows, t, footer := []any{}, newTable("ID", "FAULT", "FIRED", "ACTIVE"), newTable(delayClockText(s))
	for _, one := range s.Faults {
		rows = append(rows, faultJSON(one))
		t.row(one.ID, one, one.Fired(), one.Active())
	}
	for _, node := range s.Down {
		footer.row(fmt.Sprintf("broker %d is down", node))
	}
	return f.print(map[string]any{"faults": rows, "clock": delayClockJSON(s), "down": append([]wire.NodeID{}, s.Down...)}, t, footer)
}

func faultClear(ctx context.Context, f *flags, c fault.Cluster, _ []string) error {
	if err := c.Clear(ctx); err != nil {
		return err
	}
	return f.report(map[string]any{"result": "cleared"}, "cleared the faults")
}
