// Teralog is a distributed log in one binary: the broker, the command line
// that talks to it, and the tools that test and measure it.
package main

import (
	"context"
	"embed"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/teralog/teralog/bench"
	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client/cli"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/internal/text/spelling"
	"github.com/teralog/teralog/sim"
)

// A command reads its own flags from args. It writes what was asked for to
// out, and notes and progress to notes. Its error is one line; an error with
// an ExitCode method says how the process ends, any other ends it with 1.
type command struct {
	name, summary string
	run           func(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error
}

// A section of the help lists the commands for one task.
type section struct {
	title    string
	commands []command
}

// sections is a function because completion reads the table that lists it.
func sections() []section {
	return []section{
		{"Run brokers", []command{
			{"serve", "run a broker", broker.Serve},
			{"dev", "run a local cluster, and inject faults into it", dev},
			{"config", "validate a configuration file and show the effective settings", broker.ConfigCommand},
		}},
		{"Write and read", []command{
			{"topic", "create, list, alter and delete topics, and place legal holds", topic},
			{"produce", "write records from stdin or a file", cli.Produce},
			{"consume", "read records, look them up by key, or work on a queue", cli.Consume},
			{"offsets", "show where the partitions of a topic begin and end", cli.Offsets},
			{"delay", "list and cancel delayed records", cli.Delay},
			{"erasure", "erase or export the records of one person, with a receipt", cli.Erasure},
			{"txn", "list, describe and abort transactions", cli.Txn},
		}},
		{"Manage groups and queues", []command{
			{"group", "inspect consumer groups and queues, configure them, move offsets", cli.Group},
			{"dlq", "inspect and redrive dead letters", cli.DLQ},
		}},
		{"Operate a cluster", []command{
			{"cluster", "check, configure, rebalance, upgrade and recover the cluster", cluster},
			{"node", "list, drain and decommission brokers", cli.Node},
			{"partition", "inspect and move partitions, and change their leaders", cli.Partition},
		}},
		{"Prepare for disasters", []command{
			{"mirror", "copy topics from another cluster, and promote the copies", cli.Mirror},
			{"backup", "back the cluster up while it serves, and restore it", cli.Backup},
		}},
		{"Control access", []command{
			{"user", "create, list and delete users", cli.User},
			{"acl", "allow, deny and check access", cli.ACL},
			{"cert", "issue and renew certificates, and replace the CA", cli.Cert},
			{"quota", "limit tenants, users and topics", cli.Quota},
			{"audit", "read and verify the audit trail", cli.Audit},
		}},
		{"Find problems", []command{
			{"ping", "check that the brokers respond", cli.Ping},
			{"top", "watch the busiest topics, partitions and clients", cli.Top},
			{"client", "list the connected clients", cli.Client},
			{"events", "show or follow the events of all brokers", cli.Events},
			{"debug", "collect the cluster's state for a bug report", cli.Debug},
			{"log", "inspect and verify the files of a stopped broker", broker.Log},
		}},
		{"Test and measure", []command{
			{"demo", "load real records into three brokers, kill a leader, check everything", demo},
			{"bench", "measure this machine and Teralog on it", benchRun},
			{"sim", "run a simulated broker through crashes and power losses", sim.Run},
		}},
		{"Set up your shell", []command{
			{"profile", "save servers and credentials under a name", cli.Profile},
			{"completion", "print a shell completion script", completion},
			{"version", "print the version", cli.Version},
		}},
	}
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// Commands that own data or child processes take the time they need to stop.
	// The others end even if they are blocked where ctx does not reach.
	if len(os.Args) > 1 && !slices.Contains([]string{"serve", "dev", "demo", "bench", "sim"}, os.Args[1]) {
		context.AfterFunc(ctx, func() {
			// A later signal ends the process at once. One that follows immediately
			// does not, because timeout(1) signals both its child and the process group.
			time.Sleep(250 * time.Millisecond)
			stop()
			time.Sleep(8 * time.Second)
			os.Exit(130)
		})
	}
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

func run(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) int {
	if len(args) == 0 {
		usage(out)
		return 2
	}
	name, rest := args[0], args[1:]
	switch name {
	case "help", "-h", "-help", "--help":
		if len(rest) > 0 && !strings.HasPrefix(rest[0], "-") {
			return run(ctx, slices.Concat(rest, []string{"--help"}), in, out, notes)
		}
		usage(out)
		return 0
	case "--version", "-version", "-V", "-v":
		name = "version"
	}
	var names []string
	for _, s := range sections() {
		for _, c := range s.commands {
			if c.name == name {
				return cli.ReportError(notes, "teralog "+name, rest, c.run(ctx, rest, in, out, notes))
			}
			names = append(names, c.name)
		}
	}
	hint := "`teralog help` lists the commands"
	if strings.HasPrefix(name, "-") {
		hint = "flags go after the command"
	} else if near := spelling.Nearest(name, names); near != "" {
		hint = fmt.Sprintf("did you mean %q?", near)
	}
	return cli.ReportError(notes, "teralog", args, exitcode.Misuse(fmt.Errorf("unknown command %q; %s", name, hint)))
}

func completion(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	return cli.Completion(args, out, func(path []string) string {
		var help strings.Builder
		run(ctx, append(path, "--help"), strings.NewReader(""), &help, &help)
		return help.String()
	})
}

func usage(w io.Writer) {
	fmt.Fprint(w, "Teralog is a distributed log: topics of partitions, each an append-only sequence of records.\n\nUsage: teralog COMMAND [flags]\n\nCommands:\n")
	// Completion reads the list up to the first line that is not indented, and takes
	// the lines that begin in lower case for commands.
	for _, s := range sections() {
		fmt.Fprintf(w, "  \n  %s\n", strings.ToUpper(s.title))
		for _, c := range s.commands {
			fmt.Fprintf(w, "  %-11s %s\n", c.name, c.summary)
		}
	}
	fmt.Fprint(w, `
Quick start, with the broker in one terminal and the rest in another:
  teralog serve
  teralog topic create greetings -p 3
  echo hello | teralog produce greetings
  teralog consume greetings --from start --until-end

Look up a key, work on a queue (Kafka's share group), and place a legal hold:
  teralog consume orders --key o-17 --until-end
  teralog group alter shipping -c share.order=strict
  teralog consume orders -g shipping --exec ./ship
  teralog topic hold orders

teralog COMMAND --help shows flags and examples. TERALOG_SERVERS names the brokers (default 127.0.0.1:7400).
`)
}

// flights are real records for the demo to load; testdata/flights says which.
//
//go:embed testdata/flights
var flights embed.FS

func demo(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	dir, err := fs.Sub(flights, "testdata/flights")
	if err != nil {
		return err
	}
	return bench.Demo(ctx, args, dir, bench.StartChild, out, notes)
}

func topic(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	err := cli.Topic(ctx, args, in, out, notes)
	if err == nil && (args[0] == "create" || args[0] == "alter") && (slices.Contains(args, "--help") || slices.Contains(args, "-h")) {
		broker.PrintTopicSettings(out)
	}
	return err
}

func cluster(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	if len(args) > 0 && args[0] == "recover" {
		return broker.Recover(ctx, args[1:], in, out, notes) // it works on a broker's files
	}
	return cli.Cluster(ctx, args, in, out, notes)
}

func dev(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	switch {
	case len(args) > 0 && args[0] == "fault":
		return cli.DevFault(ctx, args[1:], in, out, notes)
	case len(args) > 0 && args[0] == "broker":
		return broker.ServeDev(ctx, args[1:], in, out, notes)
	}
	return bench.Dev(ctx, args, bench.StartDevChild, out, notes)
}

func benchRun(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return bench.Run(ctx, args, bench.StartChild, in, out, notes)
}
