package kafkaclients

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A kafka is a running cluster of Apache Kafka. Its plain listeners allow everything.
type kafka struct {
	*cluster
	admin     *kgo.Client
	nodes     []*exec.Cmd
	secured   []string // listeners that need a client certificate and a login
	cert, key string   // files, for brokers and clients alike
}

const kafkaSettings = `process.roles=broker,controller
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURED:SASL_SSL
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
listener.name.secured.ssl.client.auth=required
listener.name.secured.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.secured.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_mirror="` + password + `";
ssl.keystore.type=PEM
ssl.truststore.type=PEM
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
log.cleaner.backoff.ms=200
log.cleaner.dedupe.buffer.size=4000000
log.index.size.max.bytes=2000000`

func (c *cluster) freeAddresses(n int) (all []string) {
	for range n {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		c.must(err)
		defer ln.Close()
		all = append(all, ln.Addr().String())
	}
	return all
}

// startKafka takes settings that override kafkaSettings.
func startKafka(t *testing.T, nodes int, settings ...string) *kafka {
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	t.Cleanup(cancel)
	k := &kafka{cluster: &cluster{T: t, ctx: ctx}}
	addrs, keystore := k.freeAddresses(3*nodes), k.issueCertificate()
	k.seeds, k.secured, k.bootstrap = addrs[:nodes], addrs[nodes:2*nodes], strings.Join(addrs[:nodes], ",")
	var voters []string
	for i, addr := range addrs[2*nodes:] {
		voters = append(voters, fmt.Sprint(i, "@", addr))
	}
	for i := range nodes {
		file := k.file(kafkaSettings, strings.Join(settings, "\n"), fmt.Sprint("node.id=", i), "controller.quorum.voters="+strings.Join(voters, ","), "log.dirs="+t.TempDir(),
			fmt.Sprintf("listeners=PLAINTEXT://%s,SECURED://%s,CONTROLLER://%s", k.seeds[i], k.secured[i], addrs[2*nodes+i]),
			"ssl.keystore.location="+keystore, "ssl.truststore.location="+k.cert, fmt.Sprint("default.replication.factor=", nodes),
			fmt.Sprint("offsets.topic.replication.factor=", nodes), fmt.Sprint("transaction.state.log.replication.factor=", nodes))
		k.run("", "java", k.java("kafka.tools.StorageTool", "format", "-t", "dGVyYWxvZy1taXJyb3JlZA", "-c", file, "--add-scram", "SCRAM-SHA-512=[name=mirror,password="+password+"]")...)
		k.nodes = append(k.nodes, exec.Command("java", append([]string{"-Xmx400m"}, k.java("kafka.Kafka", file)...)...))
	}
	for _, node := range k.nodes {
		k.background(node)
		t.Cleanup(func() { node.Process.Kill() }) // the last one would wait for a quorum
	}
	k.admin = k.franz()
	k.eventually("Kafka", func() bool {
		m, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, k.admin)
		return err == nil && len(m.Brokers) == nodes
	})
	return k
}

// issueCertificate returns a file with both k.key and k.cert.
func (k *kafka) issueCertificate() string {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	k.must(err)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "kafka"}, IPAddresses: []net.IP{{127, 0, 0, 1}}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	public, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	k.must(err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	k.must(err)
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	k.cert, k.key = k.file(encode("CERTIFICATE", public)), k.file(encode("PRIVATE KEY", private))
	return k.file(encode("PRIVATE KEY", private), encode("CERTIFICATE", public))
}

// create takes settings as name=value.
func (k *kafka) create(name string, partitions int32, settings ...string) {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: -1}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	resp, err := (&kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}).RequestWith(k.ctx, k.admin)
	k.must(err)
	k.must(kerr.ErrorForCode(resp.Topics[0].ErrorCode))
}

func (k *kafka) set(topic, key, value string) {
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic,
		ResourceName: topic, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}}}}}).RequestWith(k.ctx, k.admin)
	k.must(err)
	k.must(kerr.ErrorForCode(resp.Resources[0].ErrorCode))
}

func (k *kafka) allow(user string, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) {
	resp, err := (&kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{ResourceType: kind, ResourceName: name, Principal: "User:" + user, Host: "*",
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Operation: op, PermissionType: kmsg.ACLPermissionTypeAllow}}}).RequestWith(k.ctx, k.admin)
	k.must(err)
	k.must(kerr.ErrorForCode(resp.Results[0].ErrorCode))
}

// trim moves the start of partition 0.
func (k *kafka) trim(topic string, before int64) {
	resp, err := (&kmsg.DeleteRecordsRequest{TimeoutMillis: 60_000, Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: topic,
		Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: before}}}}}).RequestWith(k.ctx, k.admin)
	k.must(err)
	k.must(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
}
