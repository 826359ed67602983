package kafka

import (
	"cmp"
	"errors"
	"regexp"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// txnStates has Kafka's names. The last two states do not occur here.
var txnStates = []string{
	wire.TxnEmpty: "Empty", wire.TxnOpen: "Ongoing", wire.TxnCommitting: "PrepareCommit", wire.TxnAborting: "PrepareAbort",
	wire.TxnCommitted: "CompleteCommit", wire.TxnAborted: "CompleteAbort", "PrepareEpochFence", "Dead",
}

const (
	maxTxnPatternBytes = 1024
	// maxListedProducers ends a response; the remaining partitions get an error.
	maxListedProducers = 500_000
)

// txnShards returns the partitions of the coordinator's topic, if it exists.
func (rq *request) txnShards() ([]*coord.Partition, error) {
	err := rq.confirm()
	if t := rq.image().TopicByID(coord.TransactionsTopic); t != nil {
		return t.States, nil
	}
	return nil, err
}

// forTxns calls f with the results of q, page by page.
func (rq *request) forTxns(q wire.ListTxnsRequest, f func(wire.TxnDescription)) error {
	for {
		page, err := ask[*wire.ListTxnsResponse](rq, &q)
		if errors.Is(err, wire.CodeCorrupt) { // Kafka's clients cannot go on without a damaged shard
			return wire.CodeCoordinatorUnavailable
		} else if err != nil {
			return err
		}
		for _, d := range page.Txns {
			f(d)
		}
		if q.After = page.Next; q.After == "" {
			return nil
		}
	}
}

func (rq *request) listTransactions(req *protocol.ListTransactionsRequest) *protocol.ListTransactionsResponse {
	selects, ok := txnFilter(req)
	if !ok {
		return &protocol.ListTransactionsResponse{Code: protocol.InvalidRegularExpression}
	}
	resp := new(protocol.ListTransactionsResponse)
	resp.UnknownStates = slices.DeleteFunc(slices.Clone(req.States), func(s string) bool { return slices.Contains(txnStates, s) })
	shards, err := rq.txnShards()
	for n := 0; n < len(shards) && err == nil; n++ {
		if shards[n].Leader != rq.node {
			continue
		}
		err = rq.forTxns(wire.ListTxnsRequest{Shard: int32(n)}, func(d wire.TxnDescription) {
			if selects(d) {
				resp.Transactions = append(resp.Transactions, protocol.ListedTransaction{ID: d.Producer.TxnID, ProducerID: int64(d.Producer.ID), State: txnStates[d.State]})
			}
		})
	}
	resp.Code = errorMap{retriable: protocol.CoordinatorLoadInProgress}.code(err) // the only code that clients retry
	return resp
}

// txnFilter fails if the request's pattern is invalid.
func txnFilter(req *protocol.ListTransactionsRequest) (selects func(wire.TxnDescription) bool, ok bool) {
	if len(req.Pattern) > maxTxnPatternBytes {
		return nil, false
	}
	pattern, err := regexp.Compile(req.Pattern)
	if err != nil {
		return nil, false
	}
	pattern.Longest()
	slices.Sort(req.States)
	slices.Sort(req.Producers)
	return func(d wire.TxnDescription) bool {
		_, state := slices.BinarySearch(req.States, txnStates[d.State])
		_, producer := slices.BinarySearch(req.Producers, int64(d.Producer.ID))
		return (state || len(req.States) == 0) && (producer || len(req.Producers) == 0) && d.AgeMillis > req.MinAgeMillis &&
			(req.Pattern == "" || pattern.FindString(d.Producer.TxnID) == d.Producer.TxnID)
	}, true
}

func (rq *request) describeTransactions(req *protocol.DescribeTransactionsRequest) *protocol.DescribeTransactionsResponse {
	resp := new(protocol.DescribeTransactionsResponse)
	slices.Sort(req.IDs)
	for _, id := range slices.Compact(req.IDs) {
		out := protocol.TransactionDescription{ID: id, Code: protocol.TransactionalIDNotFound}
		shards, err := rq.txnShards()
		err = cmp.Or(rq.authorize(onTxnID, id), err)
		if err == nil && id == "" {
			err = wire.CodeInvalidName
		} else if err == nil && len(shards) > 0 {
			err = rq.forTxns(wire.ListTxnsRequest{Shard: wire.ShardOf(id, len(shards)), TxnID: id}, func(d wire.TxnDescription) { out = rq.txnDescription(d) })
		}
		if err != nil {
			out.Code = txnErrors.code(err)
		}
		resp.Transactions = append(resp.Transactions, out)
	}
	return resp
}

func (rq *request) txnDescription(d wire.TxnDescription) protocol.TransactionDescription {
	out := protocol.TransactionDescription{
		ID: d.Producer.TxnID, State: txnStates[d.State], TimeoutMillis: int32(d.TimeoutMillis), StartTime: -1,
		ProducerID: int64(d.Producer.ID), ProducerEpoch: d.Producer.Epoch,
	}
	if d.State.Active() {
		out.StartTime = rq.now().Wall - d.AgeMillis
	}
	slices.SortStableFunc(d.Partitions, func(a, b wire.PartitionID) int { return cmp.Compare(a.Topic, b.Topic) })
	for _, id := range d.Partitions {
		if t := rq.image().TopicByID(id.Topic); t != nil && !t.Internal() {
			out.Topics = appendToTopic(out.Topics, t.Name, id.Partition)
		}
	}
	return out
}

func (rq *request) describeProducers(req *protocol.DescribeProducersRequest) *protocol.DescribeProducersResponse {
	listed := 0
	topics := eachPartition(req.Topics, func(topic string, n *int32, r *protocol.PartitionProducers) {
		id, err := rq.partition(topic, *n)
		if err == nil && listed >= maxListedProducers {
			err = errorf(protocol.InvalidRequest, "too many producers for one response; ask for fewer partitions")
		} else if err == nil {
			r.Producers, err = rq.producersOf(id)
		}
		listed += len(r.Producers)
		err = invalidIfMisnamed(topic, err)
		r.Partition, r.Code, r.Message = *n, readErrors.code(err), message(err)
	})
	return &protocol.DescribeProducersResponse{Topics: topics}
}

func (rq *request) producersOf(id wire.PartitionID) (states []protocol.ProducerState, _ error) {
	all, err := rq.ops.Producers(id)
	for _, p := range all {
		if p.ID != wire.ReleaseProducer {
			states = append(states, protocol.ProducerState{
				ID: int64(p.ID), Epoch: int32(p.Epoch), LastSequence: p.LastSequence, LastTime: p.LastAppend,
				CoordinatorEpoch: int32(p.CoordinatorEpoch), TxnStart: int64(p.TxnStart),
			})
		}
	}
	return states, err
}

func (rq *request) writeTxnMarkers(req *protocol.WriteTxnMarkersRequest) *protocol.WriteTxnMarkersResponse {
	resp := new(protocol.WriteTxnMarkersResponse)
	for _, m := range req.Markers {
		code := readErrors.code(rq.abortTransaction(m))
		topics := eachPartition(m.Topics, func(topic string, n *int32, r *protocol.PartitionCode) {
			r.Partition, r.Code = *n, code
			if _, _, err := rq.partitionIn(rq.image(), topic, *n); err != nil && code != protocol.ClusterAuthorizationFailed {
				r.Code = readErrors.code(err)
			}
		})
		resp.Markers = append(resp.Markers, protocol.TxnMarkerResult{ProducerID: m.ProducerID, Topics: topics})
	}
	return resp
}

func (rq *request) abortTransaction(m protocol.TxnMarker) error {
	if err := rq.onCurrentCluster(); err != nil {
		return err
	}
	if m.Commit {
		return rq.notServed(protocol.InvalidRequest, "commit markers from clients")
	}
	named := map[wire.PartitionID]bool{}
	rq.forSelected(rq.image(), m.Topics, func(_ string, id wire.PartitionID, _ *coord.Partition) { named[id] = true })
	return rq.ops.AbortProducer(wire.ProducerID(m.ProducerID), m.ProducerEpoch, named)
}
