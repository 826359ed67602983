package clustersim

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const rejectedEvery = 7

// An adminWorker is a Kafka share consumer that rejects some jobs and accepts the others.
// Unlike a shareMember it keeps no history, so it can go on when its topic is deleted or created again.
type adminWorker struct {
	*adminClients
	name  string
	beats *kafkaConn
	epoch int32

	topic    [16]byte
	assigned []int32
}

func (w *adminClients) startWorker() {
	k := &adminWorker{adminClients: w, name: w.site.newID().String()}
	k.heartbeat()
	for _, n := range w.site.nodes {
		k.openSession(n.id)
	}
}

func (k *adminWorker) heartbeat() {
	site := k.site
	if k.beats == nil || k.beats.closed {
		k.beats = site.dialKafka(k.client.leader(site.shardOf(coord.GroupsTopic, queueGroup)))
	}
	switch {
	case k.stopped: // its session at the coordinator runs out
		return
	case k.beats == nil:
		site.backOff(k.heartbeat)
		return
	}
	var resp shareHeartbeat
	req := kafkaWriter{}.text(queueGroup).text(k.name).int32(k.epoch).null().count(1).text(queueTopic).end()
	k.beats.send(kafkaShareHeartbeat, 1, req, &kafkaCall{resp.decode, func(arrived bool) {
		if !arrived || resp.err.code != 0 {
			k.epoch = 0
			k.beats.close()
		} else if k.epoch = resp.epoch; resp.assigned != nil {
			k.topic, k.assigned = resp.topic, resp.assigned
		}
		site.After(400*time.Millisecond, k.heartbeat)
	}})
}

// ledBy returns the assigned partitions that a broker leads.
func (k *adminWorker) ledBy(node wire.NodeID) []int32 {
	t := k.site.image.Topic(queueTopic)
	return slices.DeleteFunc(slices.Clone(k.assigned), func(n int32) bool {
		return t == nil || k.client.leader(wire.PartitionID{Topic: t.ID, Partition: n}) != node
	})
}

// openSession fetches from a broker until an error or a new assignment, and then begins again.
func (k *adminWorker) openSession(node wire.NodeID) {
	if k.stopped {
		return
	}
	again := func() { k.After(200*time.Millisecond, func() { k.openSession(node) }) }
	req := shareRequest{group: queueGroup, member: k.name, topic: k.topic, fetch: true, partitions: k.ledBy(node), maxWait: 1000, maxRecords: 50}
	var conn *kafkaConn
	if len(req.partitions) > 0 {
		conn = k.site.dialKafka(node)
	}
	if conn == nil {
		again()
		return
	}
	k.fetch(conn, node, req, func() {
		conn.close()
		again()
	})
}

func (k *adminWorker) fetch(conn *kafkaConn, node wire.NodeID, req shareRequest, end func()) {
	var resp shareResponse
	key, body := req.encode()
	conn.send(key, 2, body, &kafkaCall{func(r *kafkaReader) { resp.decode(r, true) }, func(arrived bool) {
		failed := slices.ContainsFunc(resp.partitions, func(p shareResult) bool { return p.fetchErr.code != 0 })
		if !arrived || resp.err.code != 0 || k.stopped || failed && len(req.acks) == 0 {
			end()
			return
		}
		req.epoch, req.acks = req.epoch+1, k.work(resp)
		if len(req.acks) == 0 && (req.topic != k.topic || !slices.Equal(req.partitions, k.ledBy(node))) {
			end()
			return
		}
		k.fetch(conn, node, req, end)
	}})
}

func (k *adminWorker) work(resp shareResponse) (acks []shareAck) {
	for _, p := range resp.partitions {
		values, err := kafkaValues(p.records)
		k.site.expect(err)
		for _, run := range p.acquired {
			for offset := run.first; offset <= run.last; offset++ {
				outcome := ackGap
				if value, ok := values[offset]; ok {
					outcome = k.outcomeOf(k.ledger.find([]byte(value)))
				}
				acks = append(acks, shareAck{&shareTask{partition: p.number, offset: offset}, &attempt{kind: outcome}})
			}
		}
	}
	slices.SortFunc(acks, func(a, b shareAck) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.offset, b.offset))
	})
	return acks
}

// outcomeOf takes nil for a record that is not in the ledger.
func (k *adminWorker) outcomeOf(r *owedRecord) ackType {
	if r != nil && r.number%rejectedEvery == 0 {
		r.rejected = true
		return ackReject
	}
	if r != nil {
		r.finished = true
	}
	return ackAccept
}
