package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/teralog/teralog/bench/peers/measure"
	"github.com/teralog/teralog/internal/testkit/launch"
)

const partitions = 6

var plainTopic = kmsg.CreateTopicsRequestTopic{NumPartitions: partitions}

// A cluster is the brokers of one system, on loopback.
type cluster struct {
	options
	name          string
	seeds, native []string // Kafka and native addresses
	brokers       []*exec.Cmd
	admin         *kgo.Client
	topics        int                                    // created so far
	startBroker   func(ctx context.Context, i int) error // one beyond the replicas is no voter
}

func (o options) binary() string { return filepath.Join(o.dir, "teralog") }

// jvm returns Java's arguments, with the heap and collector of Kafka's scripts.
func (o options) jvm(class string, args ...string) []string {
	return append([]string{"-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
		"-XX:-UseDynamicNumberOfCompilerThreads", // measure.BrokerCPU cannot subtract a thread that has ended
		"-XX:MaxInlineLevel=15", "-cp", o.dir + "/lib/*", class}, args...)
}

// cores returns CPU lists. A single broker and its clients get half the machine
// each, as if they ran on two hosts.
func (o options) cores() (clients, brokers string) {
	n := runtime.NumCPU()
	if all := fmt.Sprint("0-", n-1); o.replicas > 1 || n == 1 {
		return all, all
	}
	return fmt.Sprint("0-", n/2-1), fmt.Sprint(n/2, "-", n-1)
}

func (o options) pinClients(ctx context.Context) error {
	clients, _ := o.cores()
	_, _, err := measure.Drive(ctx, "taskset", "-a", "-p", "-c", clients, fmt.Sprint(os.Getpid()))
	return err
}

// chooseAddresses sets the client addresses and returns those of the quorum,
// also in the form NODE@ADDRESS,… that both systems take.
func (c *cluster) chooseAddresses() (peers []string, voters string) {
	for i := range c.replicas {
		for _, list := range []*[]string{&c.seeds, &c.native, &peers} {
			*list = append(*list, launch.Address(0, i+1))
		}
		voters += fmt.Sprintf(",%d@%s", i+1, peers[i])
	}
	return peers, voters[1:]
}

func (c *cluster) dataDir(i int) string { return filepath.Join(c.dir, fmt.Sprint(c.name, i+1)) }

func (c *cluster) startTeralog(ctx context.Context) error {
	if _, _, err := measure.Drive(ctx, "go", "build", "-C", "../../..", "-o", c.binary(), "."); err != nil {
		return err
	}
	peers, voters := c.chooseAddresses()
	c.startBroker = func(_ context.Context, i int) error {
		membership := []string{"--peers", voters}
		if i >= c.replicas {
			membership = []string{"--join", peers[0], "--peer-listen", launch.Address(0, i+1)}
		}
		return c.spawn(c.binary(), append([]string{"serve", "--log-level", "error", "--node", fmt.Sprint(i + 1),
			"--data-dir", c.dataDir(i), "--listen", c.native[i], "--kafka-listen", c.seeds[i]}, membership...)...)
	}
	return c.growTo(ctx, c.replicas)
}

// growTo starts brokers until there are n.
func (c *cluster) growTo(ctx context.Context, n int) error {
	for i := len(c.brokers); i < n; i++ {
		if i == len(c.seeds) {
			c.seeds, c.native = append(c.seeds, launch.Address(0, i+1)), append(c.native, launch.Address(0, i+1))
		}
		if err := c.startBroker(ctx, i); err != nil {
			return err
		}
	}
	return c.awaitBrokers(ctx)
}

const kafkaSettings = `process.roles=%s
node.id=%d
controller.quorum.voters=%s
controller.listener.names=CONTROLLER
listeners=%s
log.dirs=%s
offsets.topic.replication.factor=%d
min.insync.replicas=%d
share.coordinator.state.topic.replication.factor=%[6]d
share.coordinator.state.topic.min.isr=%[7]d
transaction.state.log.replication.factor=%[6]d
transaction.state.log.min.isr=%[7]d
log.segment.delete.delay.ms=100
log.initial.task.delay.ms=100
`

func (c *cluster) startKafka(ctx context.Context) error {
	if _, _, err := measure.Drive(ctx, "mvn", "-B", "-q", "dependency:copy-dependencies", "-DoutputDirectory="+c.dir+"/lib"); err != nil {
		return err
	}
	peers, voters := c.chooseAddresses()
	c.startBroker = func(ctx context.Context, i int) error {
		roles, listeners := "broker", "PLAINTEXT://"+c.seeds[i]
		if i < c.replicas {
			roles, listeners = roles+",controller", listeners+",CONTROLLER://"+peers[i]
		}
		file := c.dataDir(i) + ".properties"
		if err := os.WriteFile(file, fmt.Appendf(nil, kafkaSettings, roles, i+1, voters, listeners, c.dataDir(i), c.replicas, min(c.replicas, 2)), 0o600); err != nil {
			return err
		}
		if _, _, err := measure.Drive(ctx, "java", c.jvm("kafka.tools.StorageTool", "format", "-t", "dGVyYWxvZy1jb21wYXJlZA", "-c", file)...); err != nil {
			return err
		}
		return c.spawn("java", c.jvm("kafka.Kafka", file)...)
	}
	return c.growTo(ctx, c.replicas)
}

func (c *cluster) spawn(program string, args ...string) error {
	_, cores := c.cores()
	command := []string{"taskset", "-c", cores}
	if c.slowDisk > 0 {
		// With -D the broker stays this process's child. strace stops a new thread at every call until
		// the filter has matched one, so that includes a call with which Go's and glibc's threads begin.
		const syncs = "fsync,fdatasync,syncfs,msync"
		command = append(command, "strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", os.DevNull, "-e", "trace=sigaltstack,set_robust_list,"+syncs,
			"-e", fmt.Sprintf("inject=%s:delay_exit=%d", syncs, c.slowDisk.Microseconds()))
	}
	cmd, err := start(slices.Concat(command, []string{program}, args))
	if err == nil {
		c.brokers = append(c.brokers, cmd)
	}
	return err
}

func start(command []string) (*exec.Cmd, error) {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stderr = os.Stderr
	measure.Child(cmd)
	return cmd, cmd.Start()
}

func (c *cluster) awaitBrokers(ctx context.Context) (err error) {
	if c.admin != nil {
		c.admin.Close()
	}
	if c.admin, err = kgo.NewClient(kgo.SeedBrokers(c.seeds...)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 4*time.Minute)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		if m, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.admin); err == nil && len(m.Brokers) == len(c.brokers) {
			return nil
		}
	}
	return fmt.Errorf("%s did not start at %s", c.name, strings.Join(c.seeds, ","))
}

func (c *cluster) stop() {
	if c.admin != nil {
		c.admin.Close()
	}
	for _, b := range c.brokers {
		b.Process.Kill()
		b.Wait()
	}
}

// withTopic runs f on a new topic, which it deletes afterwards.
func (c *cluster) withTopic(ctx context.Context, spec kmsg.CreateTopicsRequestTopic, f func(topic string) error) error {
	if c.name == floorName {
		return c.withFloor(ctx, spec, f)
	}
	topic, err := c.newTopic(ctx, spec)
	if err == nil {
		err = f(topic)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", c.name, err)
	}
	_, err = c.admin.Request(ctx, &kmsg.DeleteTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}})
	return err
}

func (c *cluster) newTopic(ctx context.Context, topic kmsg.CreateTopicsRequestTopic) (string, error) {
	c.topics++
	topic.Topic, topic.ReplicationFactor = fmt.Sprint("load-", c.topics), int16(c.replicas)
	if topic.ReplicaAssignment != nil {
		topic.NumPartitions, topic.ReplicationFactor = -1, -1
	}
	resp, err := (&kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}).RequestWith(ctx, c.admin)
	if err != nil {
		return "", err
	}
	time.Sleep(500 * time.Millisecond) // keeps opening this topic and deleting the last out of the run
	return topic.Topic, kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// total sums a figure over the brokers' processes.
func total[T ~int64](c *cluster, figure func(pid int) (T, error)) (sum T, err error) {
	for _, b := range c.brokers {
		n, err := figure(b.Process.Pid)
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// awaitIdle keeps the deletion of a topic out of the next run. It waits up to 30 s.
func (c *cluster) awaitIdle() {
	for range 60 {
		before, _ := total(c, measure.BrokerCPU) // the next run reports a broker that is gone
		time.Sleep(500 * time.Millisecond)
		if after, _ := total(c, measure.BrokerCPU); after-before < 80*time.Millisecond {
			return
		}
	}
}
