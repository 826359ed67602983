package kafkaclients

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/internal/testkit/launch"
	"github.com/teralog/teralog/sim/testca"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// The brokers' inside addresses are on loopback. The outside network is a namespace whose
// only link leads to publicHost.
const publicHost, outsideHost = "192.0.2.1", "192.0.2.2"

// bootstraps has an address for each of the listeners inside, outside and services.
type bootstraps map[string]string

// A replacement follows "Replace a whole cluster" in from-kafka.md.
type replacement struct {
	*trial
	dir     string // the operator's home
	ca      *testca.CA
	caFile  string
	outside []string // runs a command in the outside network
	classes string

	clients []*unchangedClient
	written []string // the values in the topic orders
}

// An unchangedClient has the same settings for both clusters.
type unchangedClient struct {
	name, listener, settings string
	java                     bool
	position                 int // in written, up to which its group has committed
}

var oldLibrdkafka = regexp.MustCompile(`librdkafka (1|2\.[0-6])\.`)

func TestReplaceKafka(t *testing.T) {
	require(t, "java", "javac", "mvn", "kcat", "unshare", "nsenter", "ip")
	if version, _ := exec.Command("kcat", "-V").Output(); oldLibrdkafka.Match(version) {
		t.Skip("Kafka 4 refuses the SCRAM logins of this librdkafka; .ci/full installs a newer one")
	}
	if !inOwnNetwork(t) {
		return
	}
	r := &replacement{trial: newTrial(t), dir: t.TempDir(), ca: testca.New(t), classes: t.TempDir()}
	r.env = append(r.env, "HOME="+r.dir)
	r.caFile = testca.Write(t, r.dir, "kafka-ca.crt", r.ca.PEM(), 0o644)
	testca.Write(t, r.dir, "mirror.password", []byte(password), 0o600)
	r.connectOutside()
	r.run("", "javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", r.jars(), "-d", r.classes, "testdata/WriteAndRead.java")
	r.addClients()

	k, logDir, old := r.startKafka()
	r.useAll(old, "kafka")
	replaced := r.followManual(logDir, old)
	r.must(k.nodes[0].Process.Kill())
	r.useAll(replaced, "teralog")

	r.checkCompression(replaced)
	r.checkRefusals(replaced)
	r.checkOutside(replaced)
}

// inOwnNetwork reports whether the test runs in a network namespace of its own. If not, it runs it in one.
func inOwnNetwork(t *testing.T) bool {
	const marker = "KAFKACLIENTS_OWN_NETWORK"
	if os.Getenv(marker) != "" {
		return true
	}
	unshare := []string{"--user", "--map-root-user", "--net"}
	if out, err := exec.Command("unshare", append(unshare, "true")...).CombinedOutput(); err != nil {
		t.Skipf("no namespaces: %s", out)
	}
	jars := filepath.Dir((&cluster{T: t}).jars()) // while Maven can still reach its repository
	cmd := exec.CommandContext(t.Context(), "unshare", append(unshare, os.Args[0], "-test.v", "-test.run", "^"+t.Name()+"$")...)
	cmd.Env = append(os.Environ(), marker+"=1", "KAFKA_JARS="+jars, "TERALOG_TEST_BINARY="+binary)
	cmd.SysProcAttr = launch.ChildAttr()
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Fatalf("%v: %s", err, out)
	}
	return false
}

func (r *replacement) connectOutside() {
	holder := exec.Command("unshare", "--net", "sleep", "infinity")
	r.background(holder)
	pid := fmt.Sprint(holder.Process.Pid)
	r.eventually("the outside namespace", func() bool { return r.readFile("/proc/"+pid+"/comm") == "sleep\n" })
	r.outside = []string{"nsenter", "--net", "--target", pid}
	r.run("", "bash", "-ec", fmt.Sprintf(`ip link set lo up
		ip link add name public type veth peer name outside netns %s
		ip address add %s/30 dev public
		ip link set public up
		%s sh -ec 'ip address add %s/30 dev outside; ip link set outside up; ip link set lo up'`,
		pid, publicHost, strings.Join(r.outside, " "), outsideHost))
}

func (r *replacement) issue(name string) testca.Pair {
	hosts := []net.IP{net.ParseIP(publicHost)}
	return r.ca.Issue(x509.Certificate{Subject: pkix.Name{CommonName: name}, IPAddresses: hosts, DNSNames: []string{"localhost", "127.0.0.1", publicHost}})
}

func (r *replacement) keystore(p testca.Pair) string { return r.file(string(p.Key), string(p.Cert)) }

// tlsAs presents no certificate if name is empty.
func (r *replacement) tlsAs(name string) kgo.Opt {
	config := &tls.Config{RootCAs: r.ca.Pool()}
	if name != "" {
		config.Certificates = []tls.Certificate{r.issue(name).TLS()}
	}
	return kgo.DialTLSConfig(config)
}

func (r *replacement) franzAt(addr string, options ...kgo.Opt) *kgo.Client {
	return (&cluster{T: r.T, seeds: []string{addr}}).franz(options...)
}

// addClients adds one of Java and one of librdkafka for each listener.
func (r *replacement) addClients() {
	billing := r.issue("billing")
	cert, key := billing.Write(r.dir, "billing")
	javaTrust, trust := "ssl.truststore.type=PEM\nssl.truststore.location="+r.caFile, "ssl.ca.location="+r.caFile
	add := func(listener string, java bool, settings ...string) {
		name := fmt.Sprint(listener, "-", map[bool]string{true: "java", false: "librdkafka"}[java])
		r.clients = append(r.clients, &unchangedClient{name: name, listener: listener, java: java, settings: r.file(append(settings, "auto.offset.reset=earliest\n")...)})
	}
	add("inside", true)
	add("inside", false)
	add("outside", true, "security.protocol=SASL_SSL", javaTrust, "sasl.mechanism=SCRAM-SHA-512",
		fmt.Sprintf(`sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="shop" password=%q;`, password))
	add("outside", false, "security.protocol=SASL_SSL", trust, "sasl.mechanism=SCRAM-SHA-512", "sasl.username=shop", "sasl.password="+password)
	add("services", true, "security.protocol=SSL", javaTrust, "ssl.keystore.type=PEM", "ssl.keystore.location="+r.keystore(billing))
	add("services", false, "security.protocol=SSL", trust, "ssl.certificate.location="+cert, "ssl.key.location="+key)
}

// Only Kafka's own certificate is a superuser, so every client depends on its ACLs.
const threeListeners = `process.roles=broker,controller
node.id=1
controller.listener.names=CONTROLLER
inter.broker.listener.name=SERVICES
listener.security.protocol.map=INSIDE:PLAINTEXT,OUTSIDE:SASL_SSL,SERVICES:SSL,CONTROLLER:SSL
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:CN=kafka
sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.outside.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.services.ssl.client.auth=required
listener.name.controller.ssl.client.auth=required
ssl.keystore.type=PEM
ssl.truststore.type=PEM
offsets.topic.num.partitions=3
offsets.topic.replication.factor=1
group.initial.rebalance.delay.ms=0
log.cleaner.dedupe.buffer.size=4000000
log.index.size.max.bytes=2000000`

func (r *replacement) startKafka() (k *kafka, logDir string, at bootstraps) {
	addrs := r.freeAddresses(4)
	at = bootstraps{"inside": addrs[0], "outside": strings.Replace(addrs[1], "127.0.0.1", publicHost, 1), "services": addrs[2]}
	logDir = r.TempDir()
	file := r.file(threeListeners, "log.dirs="+logDir, "controller.quorum.voters=1@"+addrs[3],
		fmt.Sprintf("listeners=INSIDE://%s,OUTSIDE://%s,SERVICES://%s,CONTROLLER://%s", at["inside"], at["outside"], at["services"], addrs[3]),
		"ssl.keystore.location="+r.keystore(r.issue("kafka")), "ssl.truststore.location="+r.caFile)
	format := []string{"format", "-t", "dGVyYWxvZy1taXJyb3JlZA", "-c", file}
	for _, user := range []string{"mirror", "shop"} {
		format = append(format, "--add-scram", fmt.Sprintf("SCRAM-SHA-512=[name=%s,password=%s]", user, password))
	}
	r.run("", "java", r.java("kafka.tools.StorageTool", format...)...)
	node := exec.Command("java", append([]string{"-Xmx400m"}, r.java("kafka.Kafka", file)...)...)
	r.background(node)
	r.Cleanup(func() { node.Process.Kill() })
	k = &kafka{cluster: r.cluster, nodes: []*exec.Cmd{node}, admin: r.franzAt(at["services"], r.tlsAs("kafka"))}
	r.eventually("Kafka", func() bool {
		m, err := kmsg.NewPtrMetadataRequest().RequestWith(r.ctx, k.admin)
		return err == nil && len(m.Brokers) == 1
	})

	k.create("orders", 6, "compression.type=lz4")
	k.create("payments", 1)
	k.allow("mirror", kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, "*")
	k.allow("mirror", kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeTopic, "*")
	k.allow("mirror", kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup, "*")
	k.allow("mirror", kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster, "kafka-cluster")
	k.allow("CN=billing", kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, "payments")
	for _, c := range r.clients {
		user := map[string]string{"inside": "ANONYMOUS", "outside": "shop", "services": "CN=billing"}[c.listener]
		k.allow(user, kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, c.name)
		k.allow(user, kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, "orders")
		k.allow(user, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, "orders")
	}
	r.eventually("Kafka's ACLs", func() bool {
		resp, err := (&kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeGroup, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAny}).RequestWith(r.ctx, k.admin)
		return err == nil && len(resp.Resources) == len(r.clients)
	})
	return k, logDir, at
}

// useAll has each client write, and then read exactly what its group has not yet committed.
// Those of the outside listener run in the outside network.
func (r *replacement) useAll(at bootstraps, label string) {
	for _, c := range r.clients {
		var input string
		for n := range 60 {
			value := fmt.Sprintf("%s-%s-%d-%s", label, c.name, n, strings.Repeat("x", 300))
			input += fmt.Sprintf("%d:%s\n", n, value)
			r.written = append(r.written, value)
		}
		run := func(input string, args ...string) string {
			if c.listener == "outside" {
				args = slices.Concat(r.outside, args)
			}
			return r.run(input, args[0], args[1:]...)
		}
		want := r.written[c.position:]
		bootstrap, count := at[c.listener], fmt.Sprint(len(want))
		var got string
		if c.java {
			got = run(input, "java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", r.classes+":"+r.jars(), "WriteAndRead", c.settings, bootstrap, c.name, count)
		} else {
			run(input, "kcat", "-F", c.settings, "-b", bootstrap, "-P", "-t", "orders", "-K:")
			got = run("", "kcat", "-F", c.settings, "-b", bootstrap, "-c", count, "-G", c.name, "orders")
		}
		r.equal(c.name+" in "+label, slices.Sorted(slices.Values(strings.Fields(got))), slices.Sorted(slices.Values(want)))
		c.position = len(r.written)
	}
}

// followManual runs the section's blocks, with only their hosts, ports and Kafka's directory replaced.
func (r *replacement) followManual(logDir string, old bootstraps) bootstraps {
	blocks := r.blocks("kafka/from-kafka.md")
	first := slices.IndexFunc(blocks, func(b block) bool { return strings.Contains(b.text, "cluster init") })
	blocks = blocks[first:]
	next := func(replacements ...string) string {
		text := blocks[0].text
		blocks = blocks[1:]
		for pair := range slices.Chunk(replacements, 2) {
			r.contains(text, pair[0])
		}
		return strings.NewReplacer(replacements...).Replace(text)
	}
	shell := func(script string) string {
		return r.run("", "bash", "-eo", "pipefail", "-c", "cd ~\n"+script)
	}

	ports := fmt.Sprintf("--port %d --http-port %d --peer-port %d", r.port, r.port+6, r.port+9)
	exported := shell(next("t1.example,t2.example,t3.example", "localhost,localhost,localhost "+ports) + "env")
	for line := range strings.Lines(exported) {
		if strings.HasPrefix(line, "TERALOG_CLIENT_PROFILES=") {
			r.env = append(r.env, strings.TrimSpace(line))
		}
	}
	at := r.startBrokers(next())

	dump := append([]string{"exec", "java"}, r.java("org.apache.kafka.tools.DumpLogSegments")...)
	bin := r.TempDir()
	testca.Write(r.T, bin, "kafka-dump-log.sh", []byte("#!/bin/sh\nset -f\n"+strings.Join(dump, " ")+` "$@"`), 0o700)
	shell("PATH=$PATH:" + bin + "\n" + next("/var/lib/kafka", logDir))
	r.contains(shell(next()), "shop")

	shell(next("k1:9093", old["outside"]))
	r.eventually("the copy", func() bool {
		out, _, _ := r.try("", binary, "consume", "orders", "--from", "start", "--until-end", "-o", "raw")
		return len(strings.Fields(out)) == len(r.written)
	})
	shell(next())
	return at
}

// startBrokers adds the lines of the first broker to the configuration of each, and returns the addresses of the last.
func (r *replacement) startBrokers(lines string) (at bootstraps) {
	var logs []string
	port := freePorts(9)
	for n := range 3 {
		folder := filepath.Join(r.dir, "cluster", fmt.Sprint("node", n+1))
		r.issue("teralog").Write(folder, "kafka")
		testca.Write(r.T, folder, "clients-ca.crt", r.ca.PEM(), 0o644)
		at = bootstraps{"inside": fmt.Sprint("127.0.0.1:", port+n), "outside": fmt.Sprint(publicHost, ":", port+3+n), "services": fmt.Sprint("127.0.0.1:", port+6+n)}
		own := strings.NewReplacer("10.0.0.1:9092", at["inside"], "t1.example:9093", at["outside"], ":9093", fmt.Sprint(":", port+3+n), "10.0.0.1:9094", at["services"])
		config := filepath.Join(folder, "teralog.conf")
		r.must(os.WriteFile(config, []byte(r.readFile(config)+own.Replace(lines)), 0o600))
		logs = append(logs, r.file())
		r.startShell(r.dir, logs[n], "exec teralog serve --config "+config)
	}
	for _, log := range logs {
		r.eventually("a broker", func() bool { return strings.Contains(r.readFile(log), "ready:") })
	}
	r.teralog("", "cluster health --exit-when-healthy")
	r.contains(r.teralog("", "node ls --listeners"), fmt.Sprintf("3 inside %s 3 outside %s 3 services %s", at["inside"], at["outside"], at["services"]))
	return at
}

// checkCompression expects lz4 from both clusters, although no client has compressed.
func (r *replacement) checkCompression(at bootstraps) {
	const lz4 = 3
	client := r.franzAt(at["inside"], kgo.ConsumeTopics("orders"))
	for left := len(r.written); left > 0; {
		fetches := client.PollFetches(r.ctx)
		r.must(fetches.Err())
		for record := range fetches.RecordsAll() {
			r.equal(fmt.Sprintf("the codec of %.30s", record.Value), record.Attrs.CompressionType(), lz4)
			left--
		}
	}
}

func (r *replacement) checkRefusals(at bootstraps) {
	// want is the topics that the client sees, or a part of its error.
	f := func(listener, want string, options ...kgo.Opt) {
		r.Helper()
		ctx, cancel := context.WithTimeout(r.ctx, patience)
		defer cancel()
		resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, r.franzAt(at[listener], append(options, kgo.RequestRetries(0))...))
		if err != nil {
			r.contains("refused: "+err.Error(), want)
			return
		}
		var topics []string
		for _, t := range resp.Topics {
			topics = append(topics, *t.Topic)
		}
		r.equal(listener, "sees "+strings.Join(slices.Sorted(slices.Values(topics)), ","), want)
	}
	shop := scram.Auth{User: "shop", Pass: password}
	const unsupported = "UNSUPPORTED_SASL_MECHANISM"
	sha512, sha256, asPlain := kgo.SASL(shop.AsSha512Mechanism()), kgo.SASL(shop.AsSha256Mechanism()), kgo.SASL(plain.Auth{User: "shop", Pass: password}.AsMechanism())

	f("inside", "sees orders")
	f("inside", unsupported, sha512)
	f("inside", unsupported, asPlain)
	f("inside", "refused", r.tlsAs("billing"))

	f("outside", "sees orders", r.tlsAs(""), sha512)
	f("outside", unsupported, r.tlsAs(""), sha256)
	f("outside", unsupported, r.tlsAs(""), asPlain)
	f("outside", "SASL_AUTHENTICATION_FAILED", r.tlsAs(""), kgo.SASL(scram.Auth{User: "shop", Pass: "wrong"}.AsSha512Mechanism()))
	f("outside", "refused", r.tlsAs(""))
	f("outside", "refused", r.tlsAs("billing"))
	f("outside", "refused", sha512)

	f("services", "sees orders,payments", r.tlsAs("billing"))
	f("services", "sees ", r.tlsAs("stranger"))
	f("services", unsupported, r.tlsAs("billing"), sha512)
	f("services", "refused", r.tlsAs(""), sha512)
	f("services", "refused", r.tlsAs(""))
	f("services", "refused")

	trail := r.teralog("", "audit ls -o json")
	for _, user := range []string{"ANONYMOUS", "shop", "CN=billing"} {
		r.contains(trail, `"`+user+`"`)
	}
}

// checkOutside shows that the outside clients had no other way in.
func (r *replacement) checkOutside(at bootstraps) {
	for listener, addr := range at {
		_, port, _ := net.SplitHostPort(addr)
		for _, host := range []string{"127.0.0.1", publicHost} {
			_, _, err := r.try("", r.outside[0], append(r.outside[1:], "bash", "-c", ": </dev/tcp/"+host+"/"+port)...)
			r.equal("a connection to "+listener+" at "+host, err == nil, listener == "outside" && host == publicHost)
		}
	}
}
