package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// Txn is the command `teralog txn`.
func Txn(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "txn", []subcommand{
		{"ls|list", "list transactional ids and their transactions", txnList},
		{"describe", "show a transaction and the partitions it blocks", txnDescribe},
		{"abort", "abort an open transaction", txnAbort},
	}, args, in, out, notes)
}

// topicsByID maps topic ids to names.
type topicsByID map[wire.TopicID]string

func listTopicsByID(ctx context.Context, c *client.Client) (topicsByID, error) {
	topics, err := c.ListTopics(ctx)
	names := topicsByID{2: "@groups", 4: "@delays"} // the internal topics that take part in transactions
	for _, t := range topics {
		names[t.ID] = t.Name
	}
	return names, err
}

func (t topicsByID) name(id wire.TopicID) string { return cmp.Or(t[id], fmt.Sprintf("(topic %d)", id)) }

type txnJSON struct {
	ID             string             `json:"id"`
	State          string             `json:"state"`
	Producer       wire.ProducerID    `json:"producer_id"`
	ProducerString wire.ProducerID    `json:"producer_id_str,string"`
	Epoch          int16              `json:"producer_epoch"`
	Age            int64              `json:"age_ms"`
	Timeout        uint32             `json:"timeout_ms"`
	Partitions     []txnPartitionJSON `json:"partitions"`
}

type txnPartitionJSON struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}

func formatTxns(txns []wire.TxnDescription, names topicsByID) ([]txnJSON, *table) {
	all, t := []txnJSON{}, newTable("ID", "STATE", "AGE", "TIMEOUT", "PARTITIONS", "PRODUCER", "EPOCH")
	for _, d := range txns {
		p, age := d.Producer, "-"
		j := txnJSON{p.TxnID, d.State.String(), p.ID, p.ID, p.Epoch, d.AgeMillis, d.TimeoutMillis, []txnPartitionJSON{}}
		for _, id := range d.Partitions {
			j.Partitions = append(j.Partitions, txnPartitionJSON{names.name(id.Topic), id.Partition})
		}
		if d.State.Active() {
			age = (time.Duration(d.AgeMillis) * time.Millisecond).String()
		}
		all = append(all, j)
		t.row(p.TxnID, d.State, age, units.FormatDuration(time.Duration(d.TimeoutMillis)*time.Millisecond), len(d.Partitions), p.ID, p.Epoch)
	}
	return all, t
}

func txnList(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog txn ls [flags]\n\nLists transactional ids with the state of their latest transaction.\n", out)
	hanging := f.Bool("hanging", false, "only transactions that have blocked read_committed consumers for --older-than")
	age := f.Duration("older-than", 2*time.Second, "the age from which a transaction counts as hanging; implies --hanging")
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		*hanging = *hanging || f.IsSet("older-than")
		txns, missing := c.ListTxns(ctx, *hanging)
		if missing != nil && !incomplete(missing) {
			return missing
		}
		names, err := listTopicsByID(ctx, c)
		if err != nil {
			return err
		}
		txns = slices.DeleteFunc(txns, func(d wire.TxnDescription) bool { return *hanging && d.AgeMillis < age.Milliseconds() })
		return cmp.Or(f.print(formatTxns(txns, names)), missing)
	})
}

func txnDescribe(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog txn describe ID [flags]\n\nShows the latest transaction of a transactional id, and the partitions in which it\nhas not ended yet.\n", out)
	return runOnNamed(ctx, f, args, (*client.Client).DescribeTxn, func(c *client.Client, d wire.TxnDescription) error {
		names, err := listTopicsByID(ctx, c)
		if err != nil {
			return err
		}
		j, summary := formatTxns([]wire.TxnDescription{d}, names)
		if len(d.Partitions) == 0 {
			return f.print(j[0], summary)
		}
		partitions := newTable("TOPIC", "PARTITION")
		for _, p := range j[0].Partitions {
			partitions.row(p.Topic, p.Partition)
		}
		return f.print(j[0], summary, partitions)
	})
}

func txnAbort(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog txn abort ID [flags]\n\nAborts the open transaction of a transactional id, as its time-out would. Its\nproducer cannot commit it any more.\n", out)
	f.Bool("yes", false, "accepted for scripts; abort asks no question")
	f.Alias("yes", "y")
	return runOnNamed(ctx, f, args, (*client.Client).DescribeTxn, func(c *client.Client, d wire.TxnDescription) error {
		if d.State != wire.TxnOpen && d.State != wire.TxnAborting {
			return wire.Errorf(wire.CodeInvalidTxnState, "%q has no open transaction: its state is %v", d.Producer.TxnID, d.State)
		}
		if err := c.AbortTxn(ctx, d.Producer); err != nil {
			return err
		}
		return f.report(map[string]string{"id": d.Producer.TxnID, "state": wire.TxnAborted.String()}, "aborted transaction %s", printable(d.Producer.TxnID))
	})
}
