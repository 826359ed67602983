package torture

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"flag"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/sim/internal/faultfs"
	"github.com/teralog/teralog/sim/internal/racknet"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// ServeBroker runs a broker as `serve` does, with injected faults. With -disk, each
// line of in is a faultfs command, or "block ADDR…" with the peers it cannot reach.
func ServeBroker(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := flag.NewFlagSet("sim broker", flag.ContinueOnError)
	f.SetOutput(notes)
	c := broker.DefaultConfig()
	c.Journal = 1 << 20 // fills often in a run of seconds
	f.StringVar(&c.DataDirs[0], "data-dir", "", "")
	f.StringVar(&c.Listen, "listen", "", "")
	f.StringVar(&c.HTTP, "http", "", "")
	f.StringVar(&c.ReplicaListen, "replica-listen", "", "")
	f.StringVar(&c.KafkaListen, "kafka-listen", "", "")
	f.StringVar(&c.Rack, "rack", "", "")
	f.BoolVar(&c.Witness, "witness", false, "")
	f.Int64Var(&c.Reserve, "reserve", c.Reserve, "")
	id := f.Int("node", int(c.Node), "")
	f.Func("peer", "peer address of the next node, from node 1", func(addr string) error {
		c.Peers = append(c.Peers, broker.PeerAddr{Node: wire.NodeID(len(c.Peers) + 1), Addr: addr})
		return nil
	})
	f.Func("admin-password-file", "require logins", func(name string) error {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", name, true
		return nil
	})
	crashAt := f.String("die", "", "POINT@NTH@MOMENT")
	boot := f.String("boot", "", "boot id of the machine; empty: the real one")
	journal := f.String("disk", "", "journal of the fault-injecting disk; empty: none")
	power := f.Bool("power-cut", false, "the power was cut since the last process")
	space := f.String("full", "", "BYTES seen|hidden: capacity of that disk")
	seed := f.Uint64("seed", 0, "chooses what a power cut loses")
	logsSyncfs := f.Bool("log-syncfs", false, "")
	if err := f.Parse(args); err != nil {
		return err
	}
	c.Node = wire.NodeID(*id)
	c.ReplicaFetchers = 1 + *id%3 // a small host would have one
	env, err := broker.NewEnv(slog.New(slog.NewTextHandler(notes, nil)))
	if err != nil {
		return err
	}
	env.SnapshotEvery = 50 // often enough for a run of seconds
	if *boot != "" {
		env.Boot = *boot
	}
	if *crashAt != "" {
		plan, err := parseCrashPlan(*crashAt)
		if err != nil {
			return err
		}
		env.FS = crashFS{vfs.OS(), plan}
	}
	if *journal != "" {
		disk, err := faultfs.Open(c.DataDirs[0], *journal, *power, rand.New(rand.NewPCG(*seed, 0xD15C)))
		if err == nil && *space != "" {
			err = disk.Command("full " + *space)
		}
		if err != nil {
			return err
		}
		peers := &faultDialer{Dialer: env.Dial}
		env.FS, env.Dial = disk.FS(), peers
		go runCommands(in, disk, peers)
	}
	if *logsSyncfs {
		env.FS = syncfsLogger{env.FS, env.Log}
	}
	return broker.ServeIn(ctx, c, env, out)
}

// ServeRackBroker runs a broker of a soak as `serve` does, at a distance from the other
// racks. Arguments of the form KEY=VALUE override its configuration file.
func ServeRackBroker(ctx context.Context, args []string, out, notes io.Writer) error {
	f := flag.NewFlagSet("sim rack-broker", flag.ContinueOnError)
	f.SetOutput(notes)
	c := broker.DefaultConfig()
	f.Func("config", "", c.ReadFile)
	rack := f.Int("rack", 0, "")
	err := f.Parse(args)
	for _, setting := range f.Args() {
		key, value, _ := strings.Cut(setting, "=")
		err = cmp.Or(err, c.Set(key, value))
	}
	if err := cmp.Or(err, c.Check()); err != nil {
		return err
	}
	env, err := broker.NewEnv(slog.New(slog.NewTextHandler(notes, nil)))
	if err != nil {
		return err
	}
	env.Dial = racknet.Dialer{Dialer: env.Dial, Rack: *rack}
	go saveHeapProfiles(ctx, filepath.Dir(c.DataDirs[0]), env.Log)
	return broker.ServeIn(ctx, c, env, out)
}

// saveHeapProfiles writes one a minute, so that a rise in the soak's chart can be explained.
func saveHeapProfiles(ctx context.Context, dir string, log *slog.Logger) {
	for ticks := time.Tick(time.Minute); ; {
		select {
		case <-ctx.Done():
			return
		case now := <-ticks:
			var profile bytes.Buffer
			err := pprof.WriteHeapProfile(&profile)
			if err == nil {
				err = os.WriteFile(filepath.Join(dir, now.Format("heap-150405.pprof")), profile.Bytes(), 0o600)
			}
			if err != nil {
				log.Warn("heap profile", "err", err)
			}
		}
	}
}

func runCommands(in io.Reader, disk *faultfs.Disk, peers *faultDialer) {
	for lines := bufio.NewScanner(in); lines.Scan(); {
		if list, ok := strings.CutPrefix(lines.Text(), "block"); ok {
			peers.block(strings.Fields(list))
		} else if err := disk.Command(lines.Text()); err != nil {
			panic(err)
		}
	}
}
