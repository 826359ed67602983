package console

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/coord"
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
	Incomplete   bool       `json:"incomplete"` // a coordinator did not respond, or had more
}

type shownTxn struct {
	ID         string   `json:"id"`
	State      string   `json:"state"`
	Age        int64    `json:"age_ms"`
	Timeout    uint32   `json:"timeout_ms"`
	Count      int      `json:"partition_count"`
	Partitions []string `json:"partitions"` // the first few
}

func (b *Broker) txnShards() []*coord.Partition {
	if t := b.Member.Image().TopicByID(coord.TransactionsTopic); t != nil {
		return t.States
	}
	return nil
}

func (b *Broker) listTxns(q *Query) (any, error) {
	page, shards := txnPage{Transactions: []shownTxn{}}, b.txnShards()
	responses := make(chan *wire.ListTxnsResponse, len(shards))
	for shard, state := range shards {
		b.listActiveTxns(state.Leader, int32(shard), responses)
	}
	var all []wire.TxnDescription
	for range shards {
		select {
		case <-q.Context().Done():
			return nil, q.Context().Err()
		case resp := <-responses:
			if page.Incomplete = page.Incomplete || resp == nil || resp.Next != ""; resp != nil {
				if err := ops.Withhold(q.Caller, b.Member.Image(), &wire.ListTxnsRequest{}, resp); err != nil {
					return nil, err
				}
				all = append(all, resp.Txns...)
			}
		}
	}
	slices.SortFunc(all, func(a, b wire.TxnDescription) int { return cmp.Compare(b.AgeMillis, a.AgeMillis) })
	page.Total = len(all)
	for _, d := range all[:min(len(all), maxShownTxns)] {
		page.Transactions = append(page.Transactions, b.showTxn(d))
	}
	return page, nil
}

// listActiveTxns sends one shard's response, or nil.
func (b *Broker) listActiveTxns(node wire.NodeID, shard int32, to chan<- *wire.ListTxnsResponse) {
	resp := new(wire.ListTxnsResponse)
	if node == wire.NoNode {
		to <- nil
		return
	}
	b.Member.Net().Call(node, peer.Service, &wire.ListTxnsRequest{Shard: shard, ActiveOnly: true}, resp, func(err error) {
		if err != nil {
			resp = nil
		}
		to <- resp
	})
}

func (b *Broker) showTxn(d wire.TxnDescription) shownTxn {
	s := shownTxn{d.Producer.TxnID, d.State.String(), d.AgeMillis, d.TimeoutMillis, len(d.Partitions), []string{}}
	for _, id := range d.Partitions[:min(s.Count, maxShownTxnPartitions)] {
		if t := b.Member.Image().TopicByID(id.Topic); t != nil {
			s.Partitions = append(s.Partitions, fmt.Sprintf("%s/%d", t.Name, id.Partition))
		}
	}
	return s
}
