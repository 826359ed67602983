package torture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/bench"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/sim/internal/output"
	"github.com/teralog/teralog/wire"
)

const siteLossHelp = `Usage: teralog sim site-loss [flags]

Runs two clusters of three real brokers, one mirroring the other under load. It
kills single brokers in both, powers the source off, and promotes the mirror by
force. Clients move over, the old source returns and fails back, and a planned
promotion moves the clients home. One history covers it all: only records beyond
the ends that the forced promotion reported may be missing.

A bank with logins runs throughout: transfers in transactions, time-outs of which
some are cancelled, and retries. The links fail one by one before the source, so
the copy ends unevenly. The total must stay right, and each time-out of a
surviving transfer must fire once unless it was cancelled.

Flags:
  --seed S   draws the load and the brokers to kill (default 1)
  --dir D    keep the files in D (default: temporary, kept on failure)
  -o FORMAT  table or json (default table)
`

// A drill is one run of `teralog sim site-loss`. The history knows the topic by its
// id in the first site.
type drill struct {
	seed    uint64
	out     io.Writer
	h       *history
	topic   loadTopic
	load    *load
	bank    siteBank
	users   drillUsers
	distant client.DelayID // pending from the start, and cancelled at the end
	result  drillReport
}

// A drillReport is the outcome of `teralog sim site-loss`.
type drillReport struct {
	Seed        uint64         `json:"seed"`
	Seconds     float64        `json:"seconds"`
	Acked       int64          `json:"acknowledged"`
	AckedAtLoss int64          `json:"acknowledged_before_loss"`
	Kept        wire.Offset    `json:"kept"` // records that the forced promotion found
	Forced      float64        `json:"forced_promotion_seconds"`
	Planned     float64        `json:"planned_promotion_seconds"`
	FirstCommit float64        `json:"first_commit_seconds"` // from the loss to a transaction in the promoted site
	CutAge      float64        `json:"cut_age_seconds"`      // at the forced promotion
	Bank        bankReport     `json:"bank"`
	ReadBack    int            `json:"read_back"`
	Anomalies   map[string]int `json:"anomalies"`
	Verdict     string         `json:"verdict"`
}

const (
	drillGroup = "drill"
	// siteEpochs separates the leader epochs of successive primaries in the history.
	siteEpochs = 1 << 20
)

// SiteLoss is the command `teralog sim site-loss`.
func SiteLoss(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := flagset.NewUnlisted(siteLossHelp)
	seed, keep := f.Uint64("seed", 1, ""), f.String("dir", "", "")
	format := f.Choice("o", "", "table", "json")
	if run, err := f.Parse(args, out); !run {
		return err
	}
	dir, err := makeRunDir(*keep, "teralog-site-loss-")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*clientTimeout)
	defer cancel()
	d := &drill{seed: *seed, out: out, h: newHistory(uint32(*seed)), topic: loadTopic{name: "orders", partitions: 6}}
	d.h.owners = nil // offsets beyond the fork are used twice
	if *format == "json" {
		d.out = notes
	}
	began, r := time.Now(), &d.result
	if err = d.run(ctx, dir); *format == "json" {
		r.Seed, r.Seconds, r.Acked, r.Verdict = d.seed, time.Since(began).Seconds(), d.h.acked(), output.Verdict(err)
		err = errors.Join(err, output.JSON(out, r))
	}
	return finishRunDir(dir, *keep != "", err)
}

func (d *drill) run(ctx context.Context, dir string) (err error) {
	east, west := &torture{size: 3}, &torture{size: 3}
	for i, site := range []*torture{east, west} {
		if site.nodes, err = newNodes(filepath.Join(dir, fmt.Sprint("site", i+1)), site.size, d.seed); err != nil {
			return err
		}
		defer killAll(site.nodes)
		admin, err := requireLogins(site.nodes)
		if err != nil {
			return err
		}
		if site.admin, err = dialAs(&admin, addrs(site.nodes)...); err != nil {
			return err
		}
		defer site.admin.Close()
		if err := site.startAll(ctx); err != nil {
			return err
		}
	}
	defer d.bank.abort()
	defer func() {
		if d.load != nil {
			d.load.abort()
		}
	}()
	for _, step := range []func(context.Context, *torture, *torture) error{d.mirror, d.killBrokers, d.loseSite, d.takeOver, d.failBack, d.killBrokers, d.switchBack, d.verify} {
		if err := step(ctx, east, west); err != nil {
			return err
		}
	}
	return nil
}

// moveClients starts new clients against site and waits for their first records.
func (d *drill) moveClients(ctx context.Context, site *torture) error {
	login := d.users.shop
	c, err := dialAs(&login, addrs(site.nodes)...)
	if err != nil {
		return err
	}
	d.bank.start(ctx, c)
	if c, err = dialAs(&login, addrs(site.nodes)...); err != nil {
		return err
	}
	d.h.epochBase.Add(siteEpochs)
	d.load = &load{h: d.h, seed: d.seed, c: c, topics: []loadTopic{d.topic}, rate: 1000, most: 160}
	if err := d.load.begin(); err != nil {
		return err
	}
	return cmp.Or(d.awaitRecords(ctx, site), d.awaitBank(ctx, site))
}

// awaitBank waits for new transfers and retries.
func (d *drill) awaitBank(ctx context.Context, site *torture) error {
	b := &d.bank
	applied, retries := b.applied.Load()+15, b.retries.Load()+6
	err := site.await(ctx, recoverLimit, "transfers and retries", func() bool {
		return b.applied.Load() >= applied && b.retries.Load() >= retries || b.err() != nil
	})
	return cmp.Or(b.err(), err)
}

func (d *drill) awaitRecords(ctx context.Context, site *torture) error {
	enough := d.h.acked() + 2000
	return site.await(ctx, recoverLimit, "records to be acknowledged", func() bool { return d.h.acked() >= enough })
}

func (d *drill) spec(source *torture) wire.MirrorSpec {
	return wire.MirrorSpec{Name: "dr", Source: addrs(source.nodes), Topics: []string{"*"}, Groups: []string{"*"}, Codec: wire.Snappy, Failback: true,
		ACLs: true, Access: wire.MirrorAccess{User: d.users.mirror.User, Password: d.users.mirror.Password}}
}

func (d *drill) mirror(ctx context.Context, east, west *torture) (err error) {
	if d.topic.id, err = east.admin.CreateTopic(ctx, client.TopicSpec{Name: d.topic.name, Partitions: d.topic.partitions}); err != nil {
		return err
	}
	if err := cmp.Or(createBankTopics(ctx, east.admin), d.users.create(ctx, east), d.scheduleDistant(ctx, east)); err != nil {
		return err
	}
	return errors.Join(d.moveClients(ctx, east), west.admin.CreateMirror(ctx, d.spec(east)))
}

func (d *drill) killBrokers(ctx context.Context, east, west *torture) error {
	for i := range uint64(3) {
		n := (d.seed + i) % 3
		if err := errors.Join(east.nodes[n].kill(), west.nodes[n].kill(), d.awaitRecords(ctx, east),
			startNodes(ctx, []*node{east.nodes[n], west.nodes[n]}), east.startAll(ctx), west.startAll(ctx)); err != nil {
			return err
		}
	}
	fmt.Fprintln(d.out, "killed and restarted each broker of both sites")
	return nil
}

// commitEnds sets the group's offsets to the current ends.
func (d *drill) commitEnds(ctx context.Context, site *torture) (offsets []client.GroupOffset, err error) {
	ends, err := site.admin.Offsets(ctx, d.topic.name, client.End())
	if err != nil {
		return nil, err
	}
	for p, end := range ends {
		offsets = append(offsets, client.GroupOffset{Topic: d.topic.name, Partition: int32(p), Offset: end.Offset})
	}
	return offsets, site.admin.SetGroupOffsets(ctx, drillGroup, offsets...)
}

func (d *drill) checkOffsets(ctx context.Context, site *torture, want []client.GroupOffset) error {
	got, err := site.admin.GroupOffsets(ctx, drillGroup, d.topic.name)
	if err == nil && !slices.Equal(got, want) {
		err = fmt.Errorf("the group resumes at %v, not %v", got, want)
	}
	return err
}

func (d *drill) loseSite(ctx context.Context, east, west *torture) error {
	if err := cmp.Or(spreadAccounts(ctx, east), d.awaitBank(ctx, east)); err != nil {
		return err
	}
	offsets, err := d.commitEnds(ctx, east)
	if err == nil {
		err = west.await(ctx, recoverLimit, "the group's offsets", func() bool { return d.checkOffsets(ctx, west, offsets) == nil })
	}
	if err != nil {
		return err
	}
	ends, err := d.failLinks(ctx, east, west)
	for _, n := range east.nodes {
		err = errors.Join(err, n.powerOff())
	}
	err = errors.Join(err, east.checkLogs(""))
	east.lastExpected = logPossibleLoss // as after any power cut of all brokers
	if err != nil {
		return err
	}
	began, r := time.Now(), &d.result
	var closing sync.WaitGroup // clients wait a while for the lost brokers
	closing.Go(d.load.abort)
	closing.Go(d.bank.abort)
	defer closing.Wait()
	m, err := west.admin.PromoteMirror(ctx, "dr", true)
	if err != nil {
		return err
	}
	r.Forced, r.CutAge = time.Since(began).Seconds(), float64(m.Cut.AgeMillis)/1000
	if err := d.commitOnce(ctx, west); err != nil {
		return err
	}
	r.FirstCommit = time.Since(began).Seconds()
	closing.Wait()
	return errors.Join(d.noteLoss(m, offsets), d.checkTail(m.Cut, ends), d.checkOffsets(ctx, west, offsets))
}

// noteLoss tells the history which records the forced promotion gave up.
func (d *drill) noteLoss(m *wire.MirrorStatus, offsets []client.GroupOffset) error {
	var kept wire.Offset
	for n, p := range slices.DeleteFunc(m.Partitions, func(p wire.MirrorPartition) bool { return p.Topic != d.topic.name }) {
		if kept += p.End; p.End < offsets[n].Offset {
			return fmt.Errorf("partition %d ends at %d, but had been copied up to %d", n, p.End, offsets[n].Offset)
		}
		d.h.apply(&bench.Lossy{Partition: wire.PartitionID{Topic: d.topic.id, Partition: int32(n)}, Keep: p.End, Epoch: 2 * siteEpochs})
	}
	r := &d.result
	r.Kept, r.AckedAtLoss = kept, d.h.acked()
	fmt.Fprintf(d.out, "lost the source; the forced promotion took %.1f s and kept %d of %d acknowledged records\n", r.Forced, r.Kept, r.AckedAtLoss)
	fmt.Fprintf(d.out, "the first transaction committed %.1f s after the loss\n", r.FirstCommit)
	return nil
}

// takeOver has the promoted site finish the surviving transfers while the old source is still down.
func (d *drill) takeOver(ctx context.Context, _, west *torture) error {
	all, err := readBooks(ctx, west.admin, bankInput, bankOutput, bankTimers, bankTimeouts)
	if err == nil {
		_, err = all.checkWhole()
	}
	if err == nil {
		err = d.moveClients(ctx, west)
	}
	if err == nil {
		err = d.bank.awaitFinished(ctx, west, all.transfers(bankInput))
	}
	if err != nil {
		return fmt.Errorf("after the forced promotion: %w", err)
	}
	return blockLinks(west)
}

func (d *drill) failBack(ctx context.Context, east, west *torture) error {
	if err := east.startAll(ctx); err != nil {
		return err
	}
	return east.admin.CreateMirror(ctx, d.spec(west))
}

func (d *drill) switchBack(ctx context.Context, east, west *torture) error {
	finished := cmp.Or(d.awaitBank(ctx, west), d.load.finish(ctx))
	d.bank.stop()
	d.bank.abort()
	d.load.abort()
	offsets, err := d.commitEnds(ctx, west)
	if err := errors.Join(finished, err, d.users.change(ctx, west)); err != nil {
		return err
	}
	began := time.Now()
	if _, err := east.admin.PromoteMirror(ctx, "dr", false); err != nil {
		return err
	}
	d.result.Planned = time.Since(began).Seconds()
	fmt.Fprintf(d.out, "failed back; the planned promotion took %.1f s\n", d.result.Planned)
	return errors.Join(d.checkOffsets(ctx, east, offsets), d.moveClients(ctx, east))
}

func (d *drill) verify(ctx context.Context, east, west *torture) error {
	errs, read := []error{d.load.finish(ctx)}, 0
	errs = append(errs, d.users.checkRetired(ctx, east), d.auditBank(ctx, east))
	for p := range d.topic.partitions {
		all, err := d.load.drain(ctx, d.topic, p)
		errs, read = append(errs, err), read+len(all)
	}
	errs = append(errs, east.checkLogs(""), west.checkLogs(""))
	counts, wrong := d.h.finish()
	d.result.ReadBack, d.result.Anomalies = read, counts
	if err := errors.Join(append(errs, wrong...)...); err != nil {
		return err
	}
	fmt.Fprintf(d.out, "read back %d records: no anomaly\n", read)
	return nil
}

func (d *drill) auditBank(ctx context.Context, site *torture) error {
	if err := site.admin.CancelDelay(ctx, d.distant); err != nil {
		return fmt.Errorf("a time-out from before the loss cannot be cancelled: %w", err)
	}
	unfinished := d.bank.finish(ctx, site)
	r, err := d.bank.audit(ctx)
	d.result.Bank = r
	fmt.Fprintf(d.out, "the bank holds %d of %d after %d transfers; %d time-outs fired and %d were cancelled\n",
		r.Total, r.Expected, r.Transfers, r.Fired, r.Cancelled)
	return cmp.Or(err, unfinished)
}
