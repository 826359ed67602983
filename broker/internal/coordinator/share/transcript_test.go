package share

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/sim/script"
	"github.com/teralog/teralog/wire"
)

// TestTranscripts plays the files in testdata against the leader of one partition. The commands are:
//
//	order none|key|strict        set share.order
//	limit N                      set share.delivery.count.limit
//	append KEY:VALUE...          write records
//	fetch WORKER [max=N]         ask for records, for up to a second
//	forget WORKER                remove the partition from the worker's session
//	accept WORKER OFFSET...      acknowledge records; likewise release. With max=N it also fetches.
//	disconnect WORKER            end the worker's connection, and with it the session
//	failover                     replace the leader, which loses its memory and its sessions
//	fence OFFSET                 let another leader load the state, and finish the records below OFFSET
//	leaving [WORKER]             let the coordinator say that the worker, or else none, is leaving the partition
//	stall, resume                hold back the coordinator's responses, and send them
//	respond N                    send the Nth response that is held back
//	advance DURATION
//	stored                       print the coordinator's state
//
// A fetch names the partition. The worker "java" is Kafka's Java client, which does so only to add the partition.
func TestTranscripts(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("there are no transcripts")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			tr := &transcript{rig: newRig(t), holders: map[string]state.Holder{}, names: map[string]bool{}}
			script.Run(t, file, tr.exec)
		})
	}
}

type transcript struct {
	*rig
	records []string                // by offset
	holders map[string]state.Holder // of each worker's last session
	names   map[string]bool         // of the workers
	lines   []string                // since the last command
}

func (tr *transcript) exec(c *script.Command) string {
	switch c.Name {
	case "order":
		tr.setOrder(c.Args[0])
	case "limit":
		tr.set("share.delivery.count.limit", c.Args[0])
	case "append":
		tr.records = append(tr.records, c.Args...)
		for _, record := range c.Args {
			tr.Append(tr.p, strings.Replace(record, ":", "=", 1))
		}
	case "fetch":
		tr.request(c, &Request{Add: []wire.PartitionID{tr.p.ID()}, MaxRecords: tr.number(c.Key("max", "9")), MaxBytes: 1 << 20, MaxWait: time.Second})
	case "forget":
		tr.request(c, &Request{Forget: []wire.PartitionID{tr.p.ID()}})
	case "accept", "release":
		acks := Acks{ID: tr.p.ID()}
		for _, arg := range c.Args[1:] {
			at, kind := wire.Offset(tr.number(arg)), map[string]int8{"accept": queue.Accept, "release": queue.Release}[c.Name]
			acks.Acks = append(acks.Acks, queue.Ack{First: at, Last: at, Types: []int8{kind}})
		}
		req := &Request{Acks: []Acks{acks}}
		if req.MaxRecords = tr.number(c.Key("max", "0")); req.MaxRecords > 0 {
			req.Add, req.MaxBytes = []wire.PartitionID{tr.p.ID()}, 1<<20
		}
		tr.request(c, req)
	case "disconnect":
		tr.s.Disconnect("g", tr.holders[c.Args[0]])
		delete(tr.epochs, c.Args[0])
	case "failover":
		tr.s.Close()
		tr.Settle()
		tr.s = New(tr.s.Config)
		clear(tr.epochs)
	case "fence":
		tr.stored.Token, tr.stored.Offset, tr.stored.Metadata = 0, wire.Offset(tr.number(c.Args[0])), ""
	case "leaving":
		tr.leaving = nil
		for _, worker := range c.Args {
			tr.leaving = append(tr.leaving, queue.Hash([]byte(worker)))
		}
	case "stall":
		tr.stalled = true
	case "resume":
		tr.resume()
	case "respond":
		i := tr.number(c.Args[0]) - 1
		tr.held[i]()
		tr.held = slices.Delete(tr.held, i, i+1)
	case "advance":
		d, err := time.ParseDuration(c.Args[0])
		tr.Must(err)
		tr.Advance(d)
	case "stored":
		tr.printStored()
	default:
		tr.t.Fatalf("line %d: unknown command %s", c.Line, c.Name)
	}
	tr.Settle()
	lines := tr.lines
	tr.lines = nil
	return strings.Join(lines, "\n")
}

func (tr *transcript) number(text string) int {
	n, err := strconv.Atoi(text)
	tr.Must(err)
	return n
}

// request sends req for the worker of a command, and prints the response when it arrives.
func (tr *transcript) request(c *script.Command, req *Request) {
	worker := c.Args[0]
	req.Caller, req.Group, req.Member, req.Epoch = new(admission.Caller), "g", worker, tr.epochs[worker]
	req.Java = worker == "java"
	tr.epochs[worker]++
	tr.names[worker] = true
	tr.s.Serve(req, func(resp *Response, err error) {
		if err != nil {
			delete(tr.epochs, worker)
			tr.lines = append(tr.lines, fmt.Sprintf("%s: %s failed: %v", worker, c.Name, err))
			return
		}
		tr.holders[worker] = resp.Session
		tr.lines = append(tr.lines, worker+": "+tr.describe(c.Name, resp))
	})
}

func (tr *transcript) describe(command string, resp *Response) string {
	if len(resp.AckErrors) > 0 && resp.AckErrors[0] != nil {
		return fmt.Sprintf("%s refused: %v", command, resp.AckErrors[0])
	}
	var records []string
	for _, d := range resp.Deliveries {
		for _, p := range d.Picks {
			text := fmt.Sprint(p.Label(), " ", tr.records[p.Label()])
			if p.Deliveries > 1 {
				text += fmt.Sprintf(" (delivery %d)", p.Deliveries)
			}
			records = append(records, text)
		}
	}
	got := "got " + cmp.Or(strings.Join(records, ", "), "nothing")
	switch {
	case len(resp.AckErrors) == 0 && command == "fetch":
		return got
	case len(records) == 0:
		return command + " confirmed"
	}
	return command + " confirmed, " + got
}

func (tr *transcript) printStored() {
	st := state.Decode(tr.stored.Offset, tr.stored.Metadata)
	parts := []string{fmt.Sprint("stored: next ", st.Next)}
	workers := map[uint64]string{}
	for name := range tr.names {
		workers[queue.Hash([]byte(name))] = name
	}
	for _, run := range st.Runs {
		what := "waiting"
		if run.Kind == state.Locked {
			what = "locked by " + workers[run.Holder.Member]
		}
		for n := range wire.Offset(run.Length) {
			parts = append(parts, fmt.Sprint(run.First+n, " ", what))
		}
	}
	tr.lines = append(tr.lines, strings.Join(parts, ", "))
}
