package ops

import (
	"cmp"
	"fmt"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// The data plane names the topics of the rows with checkedLater; see ForDataPlane.
var recordOps = []*Operation{
	{Name: "producer.init", Open: true, native: handle(initProducer)},
	{Name: "producer.init-kafka", Needs: Rights{Cluster: wire.OpIdempotentWrite}, Note: "or `write` on any topic",
		Kafka: keys{protocol.InitProducerID}},
	{Name: "produce", Needs: Rights{Topic: write, TxnID: write}, Note: txnNote, Kafka: keys{protocol.Produce},
		native: byListener(wire.APIProduce), check: checkedLater},
	{Name: "http.append", Needs: Rights{Topic: write}, Audit: "http.append", HTTP: routes{"POST /api/records"}},
	{Name: "fetch", Needs: Rights{Topic: read}, Kafka: keys{protocol.Fetch}, native: byListener(wire.APIFetch),
		HTTP: routes{"/api/fetch", "/api/records", "/api/value", "/api/dead-letters",
			"/api/lookup", "/api/lookup/delays", "/api/lookup/related", "/api/lookup/states"}, check: checkedLater},
	shareFetchOp,
	{Name: "offsets.list", Needs: Rights{Topic: describe}, native: byListener(wire.APIListOffsets),
		Kafka: keys{protocol.ListOffsets, protocol.OffsetForLeaderEpoch}, check: checkedLater},
	{Name: "producer.list", Needs: Rights{Topic: read}, Kafka: keys{protocol.DescribeProducers}},

	{Name: "delay.schedule", Needs: Rights{Topic: write, TxnID: write}, Note: txnNote,
		native: via(delays, (*coordinators.Delays).Schedule), check: on(checkSchedule)},
	{Name: "delay.cancel", Needs: Rights{Topic: write}, Audit: "delay.cancel", HTTP: routes{"POST /api/delays/cancel"},
		native: handle(cancelDelay),
		check:  on(func(c *check, r *wire.CancelDelayRequest) { c.needTopic(r.ID.Target.Topic) })},
	{Name: "delay.cancel-keys", Needs: Rights{Topic: write, TxnID: write}, Note: txnNote, Audit: "delay.cancel",
		native: handle(cancelKeys), check: on(checkCancelKeys)},
	{Name: "delay.list", Needs: Rights{Topic: describe}, Note: "`read` to see the records", HTTP: routes{"/api/delays"},
		native: via(delays, (*coordinators.Delays).List), check: on(checkListDelays)},

	lettersOp(manageapi.Redrive, "POST /api/dead-letters/redrive"),
	lettersOp(manageapi.Discard, "POST /api/dead-letters/discard"),
}

// lettersOp returns the row of an operation on dead letters. A client carries that out
// as transactions and a trim; the request only records its beginning and its end.
func lettersOp(name, route string) *Operation {
	return &Operation{Name: name, Needs: Rights{Topic: remove, TxnID: write}, Note: lettersNote, Audit: name,
		HTTP: routes{route}, native: handle(reportLetters), actions: []any{name}, check: on(checkLetters)}
}

const txnNote = "the latter only in a transaction"

const lettersNote = "also what reading and moving the letters needs; the group's [handlers](#handlers) have all of it"

func initProducer(s *Services, _ *admission.Caller, _ *wire.InitProducerRequest, reply Reply) {
	s.Topics.NewProducer(func(id wire.ProducerID, err error) { reply(&wire.InitProducerResponse{Producer: id}, err) })
}

// InitProducer returns the id for a producer without transactions.
func (c *Call) InitProducer() (wire.ProducerID, error) {
	if !c.who.May(wire.OpIdempotentWrite, cluster, "") && !c.services.Security.MayWriteSomeTopic(c.who) {
		if err := c.need("producer.init-kafka", cluster, ""); err != nil {
			return wire.NoProducer, err
		}
	}
	return await(c, c.services.Topics.NewProducer)
}

// cancelDelay counts its records, because programs cancel as often as they schedule,
// which is too often for a metadata commit each.
func cancelDelay(s *Services, who *admission.Caller, req *wire.CancelDelayRequest, reply Reply) {
	id, image := req.ID, s.Node.Image()
	t := cmp.Or(image.TopicByID(id.Target.Topic), meta.Metadata{}.CopyOf(image, id.Target.Topic))
	if t != nil && t.ID != id.Target.Topic { // the row checks no id from before a promotion
		if err := who.Authorize(write, topic, t.Name); err != nil {
			reply(nil, err)
			return
		}
	}
	s.Data.Announce(who, t, func(err error) { reply(nil, err) }, func(end func()) {
		delays(s).Cancel(who, req, func(resp wire.Message, err error) {
			auditCancellation(s, who, t, id.String(), err)
			end()
			reply(resp, err)
		})
	})
}

// cancelKeys audits the number of records in place of the keys, which only the topic's readers may see.
func cancelKeys(s *Services, who *admission.Caller, req *wire.CancelKeysRequest, reply Reply) {
	s.Data.Announce(who, s.Node.Image().TopicByID(req.Topic), func(err error) { reply(nil, err) }, func(end func()) {
		delays(s).CancelKeys(who, req, func(resp wire.Message, err error) {
			what := "by-key"
			if req.Txn.TxnID != "" {
				what = "by-key-in-txn"
			}
			if err == nil {
				what = fmt.Sprintf("%s:%d", what, resp.(*wire.CancelKeysResponse).Cancelled)
			}
			auditCancellation(s, who, s.Node.Image().TopicByID(req.Topic), what, err)
			end()
			reply(resp, err)
		})
	})
}

func auditCancellation(s *Services, who *admission.Caller, t *coord.Topic, what string, err error) {
	if code := wire.CodeOf(err); t == nil || code.Retriable() && code.Definite() { // the client has yet to reach the coordinator
		return
	}
	if origins, audited := s.Data.Audits(write, t); audited || trail(s).Enabled {
		event := wire.AuditRecord{Action: "delay.cancel", ResourceType: topic.String(), Resource: t.Name, Origins: origins}
		trail(s).ObserveID(who, event, err, what, audited)
	}
}

func checkCancelKeys(c *check, req *wire.CancelKeysRequest) {
	if req.Txn.TxnID != "" {
		c.need(txnID, req.Txn.TxnID)
	}
	c.needTopic(req.Topic)
}

func checkLetters(c *check, req *wire.ManageRequest) {
	var report manageapi.LettersReport
	_ = manageapi.Decode(req.Body, &report) // the handler refuses what is malformed
	c.need(topic, wire.DeadLetterTopic(report.Group))
	c.need(txnID, wire.DeadLetterTopic(report.Group))
}

func reportLetters(s *Services, who *admission.Caller, req *wire.ManageRequest, reply Reply) {
	var report manageapi.LettersReport
	if err := cmp.Or(manageapi.Decode(req.Body, &report), wire.CheckGroupName(report.Group)); err != nil {
		reply(nil, err)
		return
	}
	record := wire.AuditRecord{Action: req.Action, ResourceType: groupID.String(), Resource: report.Group,
		Detail: fmt.Sprintf("letters among offsets %d to %d", report.From, report.End-1)}
	if report.Edits && report.Ended {
		record.Detail += fmt.Sprintf("; %d edited", report.Edited)
	} else if report.Edits {
		record.Detail += "; to be edited"
	}
	done := func(err error) { reply(manageapi.Response(struct{}{}), err) }
	if !report.Ended {
		trail(s).RecordIntent(who, record, done)
		return
	}
	var failure error
	if report.Error != "" {
		failure = &wire.Error{Code: cmp.Or(report.Code, wire.CodeInternal), Message: report.Error}
	}
	record.Count = max(report.Moved, 0)
	trail(s).RecordOutcome(who, record, failure)
	done(nil)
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
