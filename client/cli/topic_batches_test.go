package cli

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func TestDescribeShowsRecordsPerBatch(t *testing.T) {
	testenv.Medium(t)
	s, _ := newClusterShell(t)
	s.run("topic create t -p 3", "") // a leader on each broker
	if out := s.run("topic describe t", "") + s.run("topic describe t -o json", ""); strings.Contains(out, "records per batch") || strings.Contains(out, "recent_batches") {
		t.Fatalf("an empty topic has a figure:\n%s", out)
	}

	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := client.New(client.Options{Servers: strings.Split(os.Getenv("TERALOG_SERVERS"), ",")})
	must(err)
	defer c.Close()
	options := client.ProducerOptions{Linger: time.Hour} // only a flush ends a batch
	p, err := c.NewProducer(options)
	must(err)
	record := func(partition int32) client.Record {
		return client.Record{Topic: "t", Partition: partition, Pinned: true, Value: []byte("v")}
	}
	write := func(partition int32, records int) {
		t.Helper()
		for range records {
			must(p.ProduceAsync(t.Context(), record(partition), func(client.Ack, error) {}))
		}
		must(p.Flush(t.Context()))
	}
	want := func(batches int, recordsPerBatch float64) {
		t.Helper()
		var d struct {
			Recent batchFigures `json:"recent_batches"`
		}
		must(json.Unmarshal([]byte(s.run("topic describe t -o json", "")), &d))
		if d.Recent.Batches != batches || d.Recent.RecordsPerBatch != recordsPerBatch || d.Recent.Since <= 0 {
			t.Fatalf("got %+v, want %d batches of %v records", d.Recent, batches, recordsPerBatch)
		}
	}

	// Each batch counts once, whichever broker leads it and however many replicas it has.
	write(0, 1)
	write(1, 2)
	write(2, 6)
	want(3, 3)
	s.shows("topic describe t", "records per batch: 3.0, over the newest 3 since")

	// A transaction's marker is no batch of records.
	tx, err := c.NewTxnProducer(t.Context(), "id", client.TxnOptions{Producer: options})
	must(err)
	must(tx.Begin())
	for range 7 {
		must(tx.ProduceAsync(t.Context(), record(0), func(client.Ack, error) {}))
	}
	must(tx.Commit(t.Context()))
	want(4, 4)

	// Newer batches displace those of idle partitions. The extra ones cover ties of a millisecond.
	for i := range int32(2 * wire.MaxRecentBatches) {
		write(i%2, 2)
	}
	want(wire.MaxRecentBatches, 2)

	// Trimmed batches do not count.
	s.run("topic trim t --before end --yes", "")
	write(2, 5)
	want(1, 5)
}
