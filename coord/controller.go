package coord

import (
	"time"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
)

// An env is all that a decision depends on besides the image and the command.
type env struct {
	now      mem.Now
	node     wire.NodeID // the controller
	offset   wire.Offset // of the entry being built
	position int         // of the command's change in that entry
	members  raft.Members
	term     raft.Term
	suspects []wire.NodeID // see Coord.ReportSuspects

	unconfirmed bool          // the command has not waited for heartbeats; see confirmer
	unheard     []wire.NodeID // the brokers for which it waited in vain

	dirs       []DirSpace // the controller's own; only for commands that create partitions
	space      func(wire.NodeID) ([]DirSpace, bool)
	newTopicID func() wire.TopicID // random; any values, even known ones
	random     func() uint64
	authorize  func(*Image, string, Command) error

	evacuationDelay time.Duration // see Options
	ignoresCase     bool          // likewise
}

// A decision is the outcome of one command: records and a result. It changes
// nothing; the result holds once the records are replayed.
type decision struct {
	env
	image      *Image
	changed    *Broker       // overrides the image's broker of the same id
	demoted    *DemoteBroker // overrides the image's demotion of that broker
	placer     *placer       // nil until it is needed
	records    []record
	result     Result
	needsEntry bool // an entry must be committed even without records
}

// handle decides a command against the image.
func (e env) handle(i *Image, cmd Command) (*decision, error) {
	d := &decision{env: e, image: i, result: Result{Offset: i.version}}
	if err := d.run(cmd); err != nil {
		return d, err
	}
	return d, d.checkSize(cmd)
}

func (d *decision) run(cmd Command) error {
	if err := d.image.supports(cmd); err != nil {
		return err
	}
	r := d.image.request(requestID(cmd))
	switch {
	case r == nil:
		return cmd.decide(d)
	case r.sum != checksum(cmd):
		return wire.Errorf(wire.CodeConflict, "request id %v was already used for another command", r.id)
	}
	d.result = Result{Offset: r.offset, Topic: r.topic}
	return nil
}

// supports refuses every command but the raise while the data awaits its upgrade.
func (i *Image) supports(cmd Command) error {
	if i.level >= feature.MinLevel || cmd == (RaiseLevel{feature.MinLevel}) {
		return nil
	}
	return wire.Errorf(wire.CodeBusy, "the cluster is at feature level %d; its brokers must start with --upgrade-data", i.level)
}

func (d *decision) emit(r record) { d.records = append(d.records, r) }

func (d *decision) broker(node wire.NodeID) *Broker {
	if d.changed != nil && d.changed.Node == node {
		return d.changed
	}
	return d.image.Broker(node)
}

func invalid(format string, args ...any) error {
	return wire.Errorf(wire.CodeInvalidRequest, format, args...)
}

func checkBatch(n int) error {
	if n > MaxBatch {
		return invalid("%d items in one request; the limit is %d", n, MaxBatch)
	}
	return nil
}
