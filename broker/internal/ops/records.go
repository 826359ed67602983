package ops

import (
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// The data plane names the topics of the rows with checkedLater; see ForDataPlane.
var recordOps = []*Operation{
	{Name: "producer.init", Open: true, Kafka: keys{protocol.InitProducerID}, native: handle(initProducer)},
	{Name: "produce", Needs: Rights{Topic: write, TxnID: write}, Note: txnNote, Kafka: keys{protocol.Produce},
		native: byListener(wire.APIProduce), check: checkedLater},
	{Name: "http.append", Needs: Rights{Topic: write}, Audit: "http.append", HTTP: routes{"POST /api/records"}},
	{Name: "fetch", Needs: Rights{Topic: read}, Kafka: keys{protocol.Fetch}, native: byListener(wire.APIFetch),
		HTTP: routes{"/api/fetch", "/api/records", "/api/value", "/api/dead-letters",
			"/api/lookup", "/api/lookup/delays", "/api/lookup/related"}, check: checkedLater},
	{Name: "offsets.list", Needs: Rights{Topic: describe}, native: byListener(wire.APIListOffsets),
		Kafka: keys{protocol.ListOffsets, protocol.OffsetForLeaderEpoch}, check: checkedLater},
	{Name: "producer.list", Needs: Rights{Topic: read}, Kafka: keys{protocol.DescribeProducers}},

	{Name: "delay.schedule", Needs: Rights{Topic: write, TxnID: write}, Note: txnNote,
		native: via(delays, (*coordinators.Delays).Schedule), check: on(checkSchedule)},
	// Programs cancel at the rate at which they schedule, which is too often for a record each.
	{Name: "delay.cancel", Needs: Rights{Topic: write}, native: via(delays, (*coordinators.Delays).Cancel),
		check: on(func(c *check, r *wire.CancelDelayRequest) { c.needTopic(r.ID.Target.Topic) })},
	{Name: "http.cancel", Needs: Rights{Topic: write}, Audit: "delay.cancel", HTTP: routes{"POST /api/delays/cancel"}},
	{Name: "delay.list", Needs: Rights{Topic: describe}, Note: "`read` to see the records", HTTP: routes{"/api/delays"},
		native: via(delays, (*coordinators.Delays).List), check: on(checkListDelays)},

	{Name: "dlq.redrive", Needs: Rights{Topic: remove, TxnID: write}, Note: lettersNote, Audit: "dlq.redrive",
		HTTP: routes{"POST /api/dead-letters/redrive"}},
	{Name: "dlq.discard", Needs: Rights{Topic: remove, TxnID: write}, Note: lettersNote, Audit: "dlq.discard",
		HTTP: routes{"POST /api/dead-letters/discard"}},
}

const txnNote = "the latter only in a transaction"

const lettersNote = "also what reading and moving the letters needs; the group's [handlers](#handlers) have all of it"

func initProducer(s *Services, _ *admission.Caller, _ *wire.InitProducerRequest, reply Reply) {
	s.Topics.NewProducer(func(id wire.ProducerID, err error) { reply(&wire.InitProducerResponse{Producer: id}, err) })
}

// checkSchedule leaves the topic to the data plane.
func checkSchedule(c *check, req *wire.ScheduleRequest) {
	if req.Txn.TxnID != "" {
		c.need(txnID, req.Txn.TxnID)
	}
}

// checkListDelays shows pending records, which include keys, only to readers.
func checkListDelays(c *check, req *wire.ListDelaysRequest) {
	if req.Topic != 0 {
		c.needTopic(req.Topic)
	}
	filter(c, func(r *wire.ListDelaysResponse) {
		r.Targets = without(r.Targets, func(t wire.DelayTarget) bool { return c.hidesTopic(wire.OpDescribe, t.ID.Topic) })
		r.Records = without(r.Records, func(p wire.PendingRecord) bool { return c.hidesTopic(wire.OpRead, p.ID.Target.Topic) })
	})
}

// Producers describes this broker's replica, which need not lead.
func (c *Call) Producers(id wire.PartitionID) ([]storage.ProducerStatus, error) {
	return run(c, "producer.list", topic, topicName(c.image(), id.Topic), with(id, c.services.Local.Producers))
}
