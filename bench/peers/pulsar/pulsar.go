package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/teralog/teralog/bench/peers/measure"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/testkit/launch"
)

// pulsarSettings have each of three bookies fsync an entry before it is acknowledged.
const pulsarSettings = `clusterName=standalone
bindAddress=127.0.0.1
advertisedAddress=127.0.0.1
brokerServicePort=%s
webServicePort=%s
managedLedgerDefaultEnsembleSize=3
managedLedgerDefaultWriteQuorum=3
managedLedgerDefaultAckQuorum=3
journalSyncData=true
loadBalancerEnabled=false
allowLoopback=true
listeningInterface=lo
diskUsageThreshold=0.99
diskUsageWarnThreshold=0.99
ledgerStorageClass=org.apache.bookkeeper.bookie.storage.ldb.DbLedgerStorage
dbStorage_writeCacheMaxSizeMb=128
dbStorage_readAheadCacheMaxSizeMb=128
`

// pulsarSystem is one process with a broker and three bookies. It serves all runs, so that its JVM stays warm.
type pulsarSystem struct {
	brokers
	server, http string // host:port
	topics       int    // created so far
}

// startPulsar installs Pulsar in dir with Maven, and starts it. The first topic waits until it is ready.
func startPulsar(ctx context.Context, dir string) (*pulsarSystem, error) {
	lib := filepath.Join(dir, "lib")
	if _, _, err := measure.Drive(ctx, "mvn", "-B", "-q", "dependency:copy-dependencies", "-DincludeScope=runtime", "-DoutputDirectory="+lib); err != nil {
		return nil, err
	}
	s := &pulsarSystem{server: launch.Address(0, 1), http: launch.Address(0, 1)}
	if err := os.WriteFile(filepath.Join(dir, "standalone.conf"), fmt.Appendf(nil, pulsarSettings, port(s.server), port(s.http)), 0o600); err != nil {
		return nil, err
	}
	args := []string{"-Xms2g", "-Xmx2g", "-XX:+AlwaysPreTouch", "-XX:MaxDirectMemorySize=4g",
		"-XX:-UseDynamicNumberOfCompilerThreads", // measure.BrokerCPU cannot subtract a thread that has ended
		"-Djava.net.preferIPv4Stack=true", "-Dio.netty.tryReflectionSetAccessible=true"}
	for _, opened := range []string{"java.base/java.io", "java.base/java.nio", "java.base/java.util.zip", "java.base/sun.net", "java.base/sun.nio.ch",
		"java.base/jdk.internal.misc", "java.base/jdk.internal.platform", "java.management/sun.management", "jdk.management/com.sun.management.internal"} {
		args = append(args, "--add-opens="+opened+"=ALL-UNNAMED")
	}
	args = append(args, "-cp", lib+"/*", "org.apache.pulsar.PulsarStandaloneStarter", "--config", "standalone.conf",
		"--num-bookies", "3", "--bookkeeper-port", "0", "--no-functions-worker", "--no-stream-storage") // 0: any free ports
	return s, s.start(dir, "java", args...)
}

func port(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

func (*pulsarSystem) String() string { return "Pulsar" }

func (s *pulsarSystem) withTopic(ctx context.Context, l load, f func(topic) error) error {
	var name string
	create := func(ctx context.Context) error {
		s.topics++ // an attempt that fails may leave its topic
		name = fmt.Sprint("orders-", s.topics)
		return s.administer(ctx, http.MethodPut, name+"/partitions", fmt.Sprint(l.partitions))
	}
	if err := s.await(ctx, create); err != nil {
		return fmt.Errorf("create a topic: %w", err)
	}
	failure := f(pulsarTopic{s.brokers, l, s.server, name})
	defer task.Sleep(ctx, 2*time.Second) // keeps the deletion out of the next run
	return errors.Join(failure, s.administer(ctx, http.MethodDelete, name+"/partitions?force=true", ""))
}

// administer sends a request about a topic to Pulsar's HTTP API.
func (s *pulsarSystem) administer(ctx context.Context, method, path, body string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+s.http+"/admin/v2/persistent/public/default/"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusMultipleChoices {
		reason, _ := io.ReadAll(io.LimitReader(resp.Body, 200))
		return fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, reason)
	}
	return nil
}
