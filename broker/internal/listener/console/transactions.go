package console

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	maxShownTxns          = 200
	maxShownTxnPartitions = 8
)

// A txnPage lists the cluster's open transactions, oldest first.
type txnPage struct {
	Transactions []shownTxn `json:"transactions"`
	Total        int        `json:"total"`
	Incomplete   bool       `json:"incomplete"` // a coordinator did not respond
}

type shownTxn struct {
	ID         string   `json:"id"`
	State      string   `json:"state"`
	Age        int64    `json:"age_ms"`
	Timeout    uint32   `json:"timeout_ms"`
	Count      int      `json:"partition_count"`
	Partitions []string `json:"partitions"` // the first few
}

func (b *Broker) openTxns(q *Query) (all []wire.TxnDescription, incomplete bool) {
	shards := b.Image().TopicByID(coord.TransactionsTopic)
	if shards == nil {
		return nil, false
	}
	found := make([][]wire.TxnDescription, len(shards.States))
	errs := task.Parallel(len(found), func(i int) error {
		for req := (wire.ListTxnsRequest{Shard: int32(i), ActiveOnly: true}); ; {
			var resp wire.ListTxnsResponse
			err := q.ops.AskShard(shards, req.Shard, new(req), &resp)
			found[i], req.After = append(found[i], resp.Txns...), resp.Next
			if err != nil || resp.Next == "" {
				return err
			}
		}
	})
	return slices.Concat(found...), cmp.Or(errs...) != nil
}

func (b *Broker) listTxns(q *Query) (any, error) {
	all, incomplete := b.openTxns(q)
	page := txnPage{Transactions: []shownTxn{}, Incomplete: incomplete}
	slices.SortFunc(all, func(a, b wire.TxnDescription) int { return cmp.Compare(b.AgeMillis, a.AgeMillis) })
	all = slices.DeleteFunc(all, func(d wire.TxnDescription) bool { return !q.finds(d.Producer.TxnID) })
	page.Total = len(all)
	for _, d := range pageOf(q, all, maxShownTxns) {
		page.Transactions = append(page.Transactions, b.showTxn(d))
	}
	return page, nil
}

func (b *Broker) showTxn(d wire.TxnDescription) shownTxn {
	s := shownTxn{d.Producer.TxnID, d.State.String(), d.AgeMillis, d.TimeoutMillis, len(d.Partitions), []string{}}
	for _, id := range d.Partitions[:min(s.Count, maxShownTxnPartitions)] {
		if t := b.Image().TopicByID(id.Topic); t != nil {
			s.Partitions = append(s.Partitions, fmt.Sprintf("%s/%d", t.Name, id.Partition))
		}
	}
	return s
}
