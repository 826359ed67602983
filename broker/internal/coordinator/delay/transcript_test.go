package delay

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/sim/script"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// TestTranscripts plays the files in testdata against one shard with one target. The commands are:
//
//	schedule KEY:VALUE@DELAY...      schedule records by one request, so that they share a page
//	cancel KEY                       cancel the records of a key by request
//	repeat                           send the last cancellation again, as after a lost response
//	begin, commit, abort             put the requests between them into a transaction
//	produce KEY[:VALUE@DELAY]...     write a batch to the delay topic; a key alone is a tombstone
//	fetch                            respond to the shard's fetch from the delay topic, with one batch
//	lose requests|responses|nothing  choose what is lost between the shard and the target
//	stall, resume                    hold back the replication of the shard's log, and complete it
//	failover                         replace the shard's leader; appends that are held back are lost
//	advance DURATION
//	stored                           print what a successor would find in the shard's log
func TestTranscripts(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("there are no transcripts")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			tr := &transcript{rig: newRig(t)}
			tr.c.config.Net = tr
			script.Run(t, file, tr.exec)
		})
	}
}

type transcript struct {
	*rig
	losing     string
	lastCancel *peer.CancelInShardRequest
	lines      []string // since the last command
}

func (tr *transcript) exec(c *script.Command) string {
	switch c.Name {
	case "schedule":
		tr.session.ID = wire.UUID{1}
		records, delays := tr.parse(c.Args)
		tr.scheduleAll(wire.CodeOK, 0, records, delays)
	case "cancel":
		tr.session.ID = wire.UUID{2} // another client than the one that schedules
		tr.lastCancel = tr.keysRequest(c.Args[0])
		fallthrough
	case "repeat":
		tr.c.CancelInShard(tr.lastCancel, func(resp peer.CancelInShardResponse, err error) {
			tr.respond(c, fmt.Sprint("found ", resp.Cancelled), err)
		})
	case "begin":
		tr.txn = wire.TxnProducer{TxnID: "t", ID: 7, Epoch: tr.txn.Epoch + 1}
	case "commit", "abort":
		tr.txn.TxnID = ""
		tr.c.EndTxn(0, tr.txn.ID, int64(tr.txn.Epoch), c.Name == "commit", func(err error) { tr.respond(c, "done", err) })
	case "produce":
		records, _ := tr.parse(c.Args)
		tr.produce(records...)
	case "fetch":
		tr.fetch()
		tr.printf("delay topic: fetched from offset %d", tr.topic.asked)
	case "lose":
		tr.losing = c.Args[0]
	case "stall":
		tr.Hold()
	case "resume":
		tr.Release()
	case "failover":
		tr.Elect()
	case "advance":
		tr.Advance(tr.duration(c.Args[0]))
	case "stored":
		tr.inspect(tr.printStored)
	default:
		tr.t.Fatalf("line %d: unknown command %s", c.Line, c.Name)
	}
	tr.Settle()
	lines := tr.lines
	tr.lines = nil
	return strings.Join(lines, "\n")
}

func (tr *transcript) must(err error) {
	tr.t.Helper()
	if err != nil {
		tr.t.Fatal(err)
	}
}

func (tr *transcript) printf(format string, args ...any) {
	tr.lines = append(tr.lines, fmt.Sprintf(format, args...))
}

func (tr *transcript) respond(c *script.Command, result string, err error) {
	if err != nil {
		result = "failed with " + wire.CodeOf(err).Error()
	}
	tr.printf("%s: %s", c.Name, result)
}

func (tr *transcript) duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	tr.must(err)
	return d
}

// parse returns the records of a command, and the delays in milliseconds of those that are not tombstones.
func (tr *transcript) parse(args []string) (records []wire.Record, delays []int64) {
	for _, arg := range args {
		record, delay, _ := strings.Cut(arg, "@")
		key, value, hasValue := strings.Cut(record, ":")
		if !hasValue {
			records = append(records, tombstone(key))
			continue
		}
		millis := tr.duration(delay).Milliseconds()
		records, delays = append(records, timeout(key, value, millis)), append(delays, millis)
	}
	return records, delays
}

// Call prints each release, and what the rig's target does with it.
func (tr *transcript) Call(node wire.NodeID, ch peernet.Channel, req, resp wire.Message, done func(error)) {
	release, ok := req.(*peer.ReleaseRequest)
	if !ok {
		tr.rig.Call(node, ch, req, resp, done)
		return
	}
	var records []string
	tr.must(release.Batch.Records(new(wire.Decoder), func(r *wire.Record) error {
		records = append(records, fmt.Sprintf("%s:%s", r.Key, r.Value))
		return nil
	}))
	_, epoch, sequence := release.Batch.Producer()
	batch := fmt.Sprintf("%v, epoch %d, sequence %d", records, epoch, sequence)
	if tr.losing == "requests" {
		tr.printf("target: never gets %s", batch)
		return
	}
	before := len(tr.targets[0].records)
	tr.rig.Call(node, ch, req, resp, func(err error) {
		tr.must(err)
		if len(tr.targets[0].records) > before {
			tr.printf("target: appends %s", batch)
		} else {
			tr.printf("target: already has %s", batch)
		}
		if tr.losing != "responses" {
			done(nil)
		}
	})
}

// printStored replays the replicated log into a machine that is never started.
func (tr *transcript) printStored(leader *machine) {
	m := newMachine(tr.c, leader.shard)
	log, _, err := tr.Read(0, 0, tr.State(0).End, 1<<20)
	tr.must(err)
	for batch := range wire.Batches(log) {
		tr.must(batch.Records(new(wire.Decoder), func(r *wire.Record) error {
			if r.Key[0] == 0 { // the runtime's own
				return nil
			}
			return m.Replay(r.Offset, shard.Record{Key: r.Key, Value: r.Value})
		}))
	}
	var waiting int32
	for _, p := range m.pages {
		waiting += p.count
	}
	var intent, position string
	if t := m.target(laterRoute.TargetPartition()); t.intent != nil {
		intent = fmt.Sprintf("intent of %d at sequence %d", t.intent.count(), t.sequence)
	}
	if in := m.intakes.all[laterRoute]; in != nil {
		position = fmt.Sprint(", position ", in.stored.offset)
	}
	tr.printf("stored: %d waiting, %s%s", waiting, cmp.Or(intent, "no intent"), position)
}
