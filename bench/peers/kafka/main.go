// Kafka measures Teralog beside Apache Kafka on one machine, with equal batches,
// and beside the floor, a minimal broker. It needs taskset, for Kafka Java 25 and
// Maven 3.10, and for a slow disk strace.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/peers/measure"
)

type options struct {
	dir                 string // holds the binary, the jars and the data
	replicas, rounds    int
	volumeMB, batchKiB  int
	rate, queue         int
	java, json, failure bool
	loads               []orderLoad // nil: bulk transfers
	systems             []system
	slowDisk            time.Duration // added to each fsync
	warmUp, seconds     int           // on each new topic, both in seconds
}

func main() {
	o := options{systems: defaultSystems}
	flag.IntVar(&o.replicas, "replicas", 1, "brokers and replicas: 1 or 3")
	flag.IntVar(&o.rounds, "rounds", 5, "alternating runs of each load")
	flag.IntVar(&o.volumeMB, "volume", 1000, "MB of values in one run")
	flag.IntVar(&o.batchKiB, "batch", 64, "KiB in one batch")
	flag.IntVar(&o.rate, "rate", 50_000, "records per second at which latency is measured")
	flag.BoolVar(&o.java, "java", true, "also drive Kafka with its Java client")
	flag.BoolVar(&o.failure, "failover", true, "with three replicas, end by killing a broker of each system")
	flag.BoolVar(&o.json, "json", false, "print every sample as JSON instead of Markdown tables")
	flag.Func("loads", "send JSON orders, not bulk data: all, or some of steady,lz4,zstd,quiet,wide,fleet,fan-out,keyed,exactly-once,crowded,expansion,restart",
		func(names string) (err error) {
			o.loads, err = parseLoads(names)
			return err
		})
	flag.Func("systems", "with -loads: some of kafka,kafka-fsync,teralog,teralog-async,floor (default kafka,teralog)", func(names string) (err error) {
		o.systems, err = parseSystems(names)
		return err
	})
	flag.IntVar(&o.warmUp, "warm-up", 15, "seconds of load on each new topic before a run at a fixed rate")
	flag.IntVar(&o.seconds, "seconds", 5, "with -loads: length of a run")
	flag.DurationVar(&o.slowDisk, "slow-disk", 0, "add this time to each fsync of a broker, such as 8ms")
	flag.IntVar(&o.queue, "queue", 0, "drain backlogs of this many records with share groups, and send no other load")
	flag.Parse()
	if err := run(o); err != nil {
		log.Fatal(err)
	}
}

func run(o options) (err error) {
	if flag.NArg() > 0 || o.replicas != 1 && o.replicas != 3 || min(o.rounds, o.volumeMB, o.rate) < 1 || o.batchKiB < 2 || o.batchKiB > 1000 || o.queue < 0 || o.slowDisk < 0 ||
		min(o.warmUp, o.seconds) < minSeconds {
		return errors.New("-replicas is 1 or 3, -batch is 2 to 1000, -warm-up and -seconds are at least 2, and other numbers are positive; see -help")
	}
	if err := o.checkSystems(); err != nil {
		return err
	}
	if o.replicas == 1 { // these loads need other replicas
		o.loads = slices.DeleteFunc(o.loads, func(l orderLoad) bool { return l.scene == restart || l.scene == expansion })
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Hour)
	defer cancel()
	if o.dir, err = os.MkdirTemp("", "teralog-kafka-"); err != nil {
		return err
	}
	defer os.RemoveAll(o.dir)
	var r report
	r.Command = measure.CommandLine("go run .", os.Args[1:])
	if r.Machine, err = measure.Describe(o.dir); err != nil {
		return err
	}
	var setups []setup
	var c *cluster
	for _, s := range o.systems {
		if c == nil || c.name != s.product {
			c = &cluster{options: o, name: s.product}
			defer c.stop()
			if err := c.start(ctx); err != nil {
				return err
			}
		}
		setups = append(setups, setup{c, s, "franz-go", franz{c}})
	}
	if err := o.pinClients(ctx); err != nil {
		return err
	}
	if o.loads == nil && o.queue == 0 {
		kafka, teralog := setups[0], setups[1]
		setups = append(setups, setup{teralog.cluster, teralog.system, "native", native{teralog.cluster}})
		if o.java {
			client, err := startJava(ctx, kafka.cluster)
			if err != nil {
				return err
			}
			setups = append(setups, setup{kafka.cluster, kafka.system, "Java", client})
		}
	}
	// First-touch faults of a virtual machine would hide the brokers' own cost.
	release, err := host.WarmMemory(ctx, int64(o.volumeMB*o.replicas)*4e6)
	if err != nil {
		return err
	}
	defer release()
	failure := r.measure(ctx, o, setups)
	if failure != nil { // the samples so far took long to get
		r.Notes = append(r.Notes, "The run is incomplete.")
	}
	if o.json {
		return errors.Join(failure, json.NewEncoder(os.Stdout).Encode(r))
	}
	_, err = fmt.Print(r.Markdown())
	return errors.Join(failure, err)
}
