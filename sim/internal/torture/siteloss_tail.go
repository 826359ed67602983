package torture

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// spreadAccounts gives each partition of the accounts another leader, so that a failed link splits transfers.
func spreadAccounts(ctx context.Context, site *torture) error {
	topics, err := site.admin.DescribeTopics(ctx, bankOutput)
	for n := 0; err == nil && n < bankPartitions; n++ {
		id := wire.PartitionID{Topic: topics[0].ID, Partition: int32(n)}
		err = site.await(ctx, recoverLimit, "a transfer of leadership", func() bool {
			return site.admin.TransferLeader(ctx, id, site.nodes[n].id) == nil
		})
	}
	return err
}

// blockLinks makes the links from a site to some addresses drop all packets, and heals the others.
func blockLinks(from *torture, to ...string) (err error) {
	for _, n := range from.nodes {
		err = cmp.Or(err, n.tell("block %s", strings.Join(to, " ")))
	}
	return err
}

// failLinks cuts the mirror off from one source broker and later from a second, while the bank
// works on. It returns the ends of the accounts in the source.
func (d *drill) failLinks(ctx context.Context, east, west *torture) (ends []wire.Offset, _ error) {
	var blocked []string
	for i := range uint64(2) {
		blocked = append(blocked, east.nodes[(d.seed+i)%3].addr)
		if err := cmp.Or(blockLinks(west, blocked...), d.awaitBank(ctx, east)); err != nil {
			return nil, err
		}
	}
	found, err := east.admin.Offsets(ctx, bankOutput, client.End())
	for _, f := range found {
		ends = append(ends, f.Offset)
	}
	return ends, err
}

// checkTail fails a drill whose loss was too kind to prove anything.
func (d *drill) checkTail(cut wire.MirrorCut, ends []wire.Offset) error {
	var uncopied []wire.Offset
	var delays int64
	for _, t := range cut.Topics {
		delays += t.Delays
		for n := 0; t.Name == bankOutput && n < len(t.CopyEnds); n++ {
			uncopied = append(uncopied, max(ends[n]-t.CopyEnds[n], 0))
		}
	}
	text := fmt.Sprintf("the copy lacked %v offsets of the accounts; its cut was %.1f s old and had %d delayed records",
		uncopied, d.result.CutAge, delays)
	if delays <= 0 || len(uncopied) == 0 || slices.Min(uncopied) == slices.Max(uncopied) {
		return fmt.Errorf("the drill needs uneven tails and pending delays, but %s", text)
	}
	fmt.Fprintln(d.out, text)
	return nil
}

func (d *drill) scheduleDistant(ctx context.Context, site *torture) error {
	p, err := site.admin.NewProducer(client.ProducerOptions{})
	if err != nil {
		return err
	}
	defer p.Discard()
	d.distant, err = p.Schedule(ctx, transfer(0).record(bankTimeouts, 0, ""), time.Now().Add(time.Hour))
	return err
}

// commitOnce returns when the bank's user has logged in and committed a transaction.
func (d *drill) commitOnce(ctx context.Context, site *torture) error {
	c, err := dialAs(&d.users.shop, addrs(site.nodes)...)
	if err != nil {
		return err
	}
	defer c.Close()
	tx, err := c.NewTxnProducer(ctx, "bank-probe", client.TxnOptions{})
	if err != nil {
		return err
	}
	defer tx.Close()
	t := transfer(d.bank.fed.Add(1))
	return tx.Transact(ctx, func() error { return tx.ProduceAsync(ctx, t.record(bankInput, 0, ""), nil) })
}
