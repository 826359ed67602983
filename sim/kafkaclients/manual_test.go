package kafkaclients

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/testkit/launch"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// A trial is a secure cluster of three, as `cluster init` makes it. Commands log in as admin.
type trial struct {
	*cluster
	port  int // the first of three each for clients, Kafka clients, HTTP and peers
	ca    string
	nodes []*exec.Cmd

	program string // of the brokers
}

// newTrial chooses the ports and puts teralog on the PATH of commands. It starts nothing.
func newTrial(t *testing.T) *trial {
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience) // with downloads and compilers
	t.Cleanup(cancel)
	c := &trial{cluster: &cluster{T: t, ctx: ctx}, port: freePorts(12)}
	c.native, c.bootstrap = threeAddresses(c.port), threeAddresses(c.port+3)
	bin := t.TempDir()
	c.must(os.Symlink(binary, filepath.Join(bin, "teralog")))
	c.env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "TERALOG_") })
	c.env = append(c.env, "PATH="+bin+":"+os.Getenv("PATH"), "TMPDIR="+t.TempDir(),
		"TERALOG_RESERVE=0", "TERALOG_DISK_REFUSE=100", "TERALOG_DISK_PROTECT=100",
		"MAVEN_OPTS="+os.Getenv("MAVEN_OPTS")+" -XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
	return c
}

func startTrial(t *testing.T) *trial { return startTrialOf(t, binary) }

// startTrialOf takes the brokers' program. Commands still use this build.
func startTrialOf(t *testing.T, program string) *trial {
	c, dir := newTrial(t), t.TempDir()
	c.run("", program, strings.Fields("cluster init --hosts localhost,localhost,localhost --dir "+dir+" "+c.portFlags())...)
	c.ca, c.program = filepath.Join(dir, "ca.crt"), program
	c.env = append(c.env, "TERALOG_CLIENT_PROFILES="+filepath.Join(dir, "profiles.json"))
	c.startBrokers()
	return c
}

func (c *trial) startBrokers() {
	var logs []string
	c.nodes = nil
	for n := range 3 {
		log := c.file()
		logs = append(logs, log)
		c.nodes = append(c.nodes, c.startShell(filepath.Dir(c.ca), log, fmt.Sprintf("exec %s serve --config node%d/teralog.conf", c.program, n+1)))
	}
	for _, log := range logs {
		c.eventually("a broker", func() bool { return strings.Contains(c.readFile(log), "ready:") })
	}
}

// freePorts returns the first of n consecutive ports that are free.
func freePorts(n int) (first int) {
	for run := 0; run < n; run++ {
		if port := int(netip.MustParseAddrPort(launch.Address(0, 1)).Port()); port != first+run {
			first, run = port, 0
		}
	}
	return first
}

func threeAddresses(port int) string {
	return fmt.Sprintf("localhost:%d,localhost:%d,localhost:%d", port, port+1, port+2)
}

func (c *trial) portFlags() string {
	return fmt.Sprintf("--port %d --kafka-port %d --http-port %d --peer-port %d", c.port, c.port+3, c.port+6, c.port+9)
}

// startShell runs a script in a process group of its own, which ends with the test.
func (c *trial) startShell(dir, log, script string) *exec.Cmd {
	out, err := os.Create(log)
	c.must(err)
	cmd := exec.CommandContext(c.ctx, "bash", "-eo", "pipefail", "-c", script)
	cmd.Dir, cmd.Env = dir, c.env
	// Through a pipe, so that Wait also waits for the script's children.
	cmd.Stdout = struct{ io.Writer }{out}
	cmd.Stderr = cmd.Stdout
	cmd.WaitDelay = 10 * time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.must(cmd.Start())
	c.Cleanup(func() {
		syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		cmd.Wait()
		out.Close()
		if c.Failed() {
			c.Logf("%.60s: %s", script, tail(c.readFile(log)))
		}
	})
	return cmd
}

func (c *trial) readFile(name string) string {
	text, err := os.ReadFile(name)
	c.must(err)
	return string(text)
}

type block struct{ language, text string }

// blocks returns the code blocks of a page of the manual.
func (c *trial) blocks(page string) (all []block) {
	for _, m := range regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$").FindAllStringSubmatch(c.readFile("../../docs/"+page), -1) {
		all = append(all, block{m[1], m[2]})
	}
	return all
}

// checkPartitions fails if a key of the topic orders is in two partitions.
func (c *trial) checkPartitions() {
	partitions := map[string]string{}
	for line := range strings.Lines(c.teralog("", `consume orders --until-end -f %k:%p\n`)) {
		key, partition, _ := strings.Cut(line, ":")
		if earlier, ok := partitions[key]; ok {
			c.equal("the partition of "+key, partition, earlier)
		}
		partitions[key] = partition
	}
}

// varying matches the times and ids that differ between runs of the tutorial.
var varying = regexp.MustCompile(`\d{4}-\d\d-\d\d[T ][\d:.]+Z?|\w+-\w+-\w{8,}-\w+`)

// TestTutorial runs the page's sh blocks in one shell. A text block is the output of the block before it.
func TestTutorial(t *testing.T) {
	require(t, "bash", "openssl")
	c := newTrial(t)
	const separator = "--end-of-block--\n"
	notes := c.file()
	script := "exec 2>" + notes + "\n"
	var want []string
	for _, b := range c.blocks("start/tutorial.md") {
		if b.language == "text" {
			want[len(want)-1] = b.text
		} else {
			script += b.text + "echo " + separator
			want = append(want, "")
		}
	}
	for old, free := range map[string]string{"--kafka-port 9092": c.portFlags(), threeAddresses(7443): c.native, threeAddresses(9092): c.bootstrap} {
		c.contains(script, old)
		script = strings.ReplaceAll(script, old, free)
	}
	log := c.file()
	if err := c.startShell("../..", log, script).Wait(); err != nil {
		t.Fatalf("%v: %s", err, c.readFile(notes))
	}

	stable := func(text string) []string { return strings.Fields(varying.ReplaceAllString(text, "*")) }
	got := strings.Split(c.readFile(log), separator)
	for i := range want {
		if want[i] != "" && !slices.Equal(stable(got[i]), stable(want[i])) {
			t.Errorf("block %d printed\n%swant\n%s", i+1, got[i], want[i])
		}
	}
}

// TestClientSettings runs the blocks of clients.md. The clients take turns in one group, so
// each reads just its own records only if the one before has committed.
func TestClientSettings(t *testing.T) {
	require(t, "java", "mvn", "python3", "kcat")
	c := startTrial(t)
	c.env = append(c.env, "SHOP_PASSWORD="+password, c.pythonPath())
	blocks := c.blocks("kafka/clients.md")
	c.teralog("", "topic create orders -p 6")
	c.run("", "bash", "-ec", blocks[0].text)
	local := strings.NewReplacer("a.example:9092,b.example:9092,c.example:9092", c.bootstrap, "/etc/shop/ca.crt", c.ca, "SECRET", password).Replace
	java, spring, librdkafka := local(blocks[1].text), local(blocks[2].text), local(blocks[3].text)

	keys := strings.Fields("a b c d e f g h")
	try := func(name string, roundTrip func(input string) string) {
		c.teralog(events(keys, "aborted"), "produce orders -K: --txn t --abort")
		c.equal("what "+name+" read", roundTrip(events(keys, name)), strings.Repeat(name+"\n", len(keys)))
	}
	try("java", func(input string) string {
		args := "--topic orders --command-config " + c.file(java)
		c.run(input, "java", c.toolArgs("ConsoleProducer", args+" --reader-property parse.key=true --reader-property key.separator=:")...)
		return c.tool("consumer.ConsoleConsumer", fmt.Sprint(args, " --max-messages ", len(keys)))
	})
	try("spring", func(string) string {
		dir := t.TempDir()
		c.must(os.CopyFS(dir, os.DirFS("testdata/spring")))
		c.run("", "mvn", "-B", "-q", "-f", dir, "compile", "dependency:copy-dependencies")
		c.must(os.WriteFile(dir+"/target/classes/application.properties", []byte(spring), 0o600))
		args := []string{"-XX:TieredStopAtLevel=1", "-Dlogging.level.root=error", "-Dspring.main.banner-mode=off",
			"-cp", dir + "/target/classes:" + dir + "/target/dependency/*", "shop.Shop"}
		return c.run("", "java", append(args, keys...)...)
	})
	try("python", func(string) string {
		return c.run("", "python3", append([]string{"testdata/settings.py", c.file(librdkafka)}, keys...)...)
	})
	try("kcat", func(input string) string {
		file := c.file(strings.ReplaceAll(librdkafka, "enable.auto.offset.store=false\n", ""))
		c.run(input, "kcat", "-F", file, "-P", "-t", "orders", "-K:")
		return c.run("", "kcat", "-F", file, "-c", fmt.Sprint(len(keys)), "-G", "billing", "orders")
	})
	try("franz", func(string) string { return c.franzRoundTrip(keys) })
	c.checkPartitions()
}

// franzRoundTrip contains the Go block of clients.md, which sim.TestManualExamples checks.
func (c *trial) franzRoundTrip(keys []string) (values string) {
	brokers, ca := strings.Split(c.bootstrap, ","), []byte(c.readFile(c.ca))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	cl, err := kgo.NewClient(
		kgo.SeedBrokers(brokers...),
		kgo.DialTLSConfig(&tls.Config{RootCAs: roots}),
		kgo.SASL(scram.Auth{User: "shop", Pass: password}.AsSha512Mechanism()),

		kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	)
	c.must(err)
	defer cl.Close()
	for _, key := range keys {
		c.must(cl.ProduceSync(c.ctx, &kgo.Record{Topic: "orders", Key: []byte(key), Value: []byte("franz")}).FirstErr())
	}
	for strings.Count(values, "\n") < len(keys) {
		fetches := cl.PollFetches(c.ctx)
		c.must(fetches.Err())
		for r := range fetches.RecordsAll() {
			values += string(r.Value) + "\n"
		}
	}
	return values
}

// events returns a line KEY:VALUE for each value and key.
func events(keys []string, values ...string) (text string) {
	for _, value := range values {
		for _, key := range keys {
			text += key + ":" + value + "\n"
		}
	}
	return text
}
