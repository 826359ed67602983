package integration

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/storage/vfs"
)

// Opening a log blocks for twice the session timeout on every broker. Heartbeats
// and other partitions go on, and the elected leader serves only afterwards.
func TestSlowOpenFencesNoBroker(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		r.create("old", 1, 3)
		// Until then a broker may not have opened this log, and would do so in one batch with the slow one.
		r.write("old", 0, 1)
		before, opens := r.state(1, "old").PartitionEpoch, time.Now().Add(4*time.Second)
		for n := 1; n <= 3; n++ {
			r.Disk(n).BeforeOp(func(op vfs.Op) error {
				if op.Kind == vfs.OpOpen && strings.Contains(op.Name, "topics/new/") {
					time.Sleep(time.Until(opens))
				}
				return nil
			})
		}
		created := make(chan struct{})
		go func() {
			defer close(created)
			r.create("new", 1, 3)
		}()
		time.Sleep(time.Second)
		if stall := r.write("old", 1, 5); stall > time.Second {
			r.t.Errorf("another topic stalled for %v", stall)
		}
		if r.write("new", 0, 1); time.Now().Before(opens) {
			r.t.Error("a write was acknowledged before the log was open")
		}
		<-created
		r.expect("new", 1)
		if now := r.state(1, "old"); now.PartitionEpoch != before {
			r.t.Errorf("the leader or ISR changed: %+v", now)
		}
	})
}

func TestOpenPeerPortIsReported(t *testing.T) {
	var notes bytes.Buffer
	args := []string{"check", "../../../deploy/teralog.conf", "--peers", "1@log1.example:7401", "--auth", "none"}
	if err := broker.ConfigCommand(t.Context(), args, nil, io.Discard, &notes); err != nil || !strings.Contains(notes.String(), "set peer-ca") {
		t.Errorf("config check: %q, %v", &notes, err)
	}
	withCluster(t, 3, func(r clusterRig) {
		d, err := r.client.DescribeCluster(r.t.Context())
		r.ok(err)
		if strings.Count(fmt.Sprint(d.Warnings), "set peer-ca") != 3 {
			r.t.Errorf("the cluster's warnings: %q", d.Warnings)
		}
	})
}

func TestSampleClusterUsesPeerCA(t *testing.T) {
	sample, err := os.ReadFile("../../../deploy/teralog.conf")
	c := broker.DefaultConfig()
	if err == nil {
		err = c.Read("sample", bytes.NewReader(regexp.MustCompile(`(?m)^#(\w)`).ReplaceAll(sample, []byte("$1"))))
	}
	if err != nil || len(c.Peers) != 3 || c.PeerCA == "" {
		t.Fatalf("with all settings enabled: peers %v, peer-ca %q, %v", c.Peers, c.PeerCA, err)
	}
}
