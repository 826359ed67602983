package clustersim

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

const (
	distantTimeout = 45 * time.Second
	// takeTime bounds the stay of a record in a delay topic whose route works.
	takeTime = 7 * time.Second
)

// adminClients are the producers and the queue's worker at one site. They send each record once.
type adminClients struct {
	*admin
	site    *cluster
	client  *client
	paused  bool // the producers
	stopped bool
	calls   int // of the producers, in flight

	routeBrokenAt time.Duration // when the delay topic last could not pass its records on
}

// startClients moves the clients to the active site.
func (a *admin) startClients() {
	if a.clients != nil {
		a.clients.stopped = true
	}
	site := a.active
	w := &adminClients{admin: a, site: site, client: site.newClient(), routeBrokenAt: a.Now.Mono}
	a.clients = w
	site.await("the coordinators are being created", func(done func()) {
		w.client.createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator, wire.DelayCoordinator}, done)
	})
	for _, name := range []string{plainTopic, compactedTopic, tieredTopic, targetTopic, queueTopic} {
		w.repeat(300*time.Millisecond, func() { w.write(name) })
	}
	w.repeat(80*time.Millisecond, func() { w.write(delayTopic) })
	w.repeat(400*time.Millisecond, w.schedule)
	if a.plan.erasing {
		w.startCopiers()
	}
	w.watchRoute()
	w.startWorker()
}

func (w *adminClients) repeat(mean time.Duration, f func()) {
	w.After(w.Between("admin's clients", mean/8, 2*mean), func() {
		if !w.stopped && !w.paused {
			f()
		}
		if !w.stopped {
			w.repeat(mean, f)
		}
	})
}

// pause stops the producers, and waits for their responses.
func (w *adminClients) pause() {
	w.paused = true
	w.site.settle(healTime, func() string {
		if w.calls > 0 {
			return "a write has no response"
		}
		return ""
	})
}

// newRecord returns nil if the topic does not exist.
func (w *adminClients) newRecord(name string) (*owedRecord, wire.PartitionID) {
	t := w.site.image.Topic(name)
	if t == nil {
		return nil, wire.PartitionID{}
	}
	id := wire.PartitionID{Topic: t.ID, Partition: w.Rand("admin's clients").Int32N(int32(len(t.States)))}
	return w.ledger.add(name, id.Partition), id
}

func (w *adminClients) drawDue(distant bool) int64 {
	if distant {
		return w.Now.Wall + distantTimeout.Milliseconds()
	}
	return w.Now.Wall + w.Between("admin's clients", 0, 4*time.Second).Milliseconds()
}

func (w *adminClients) write(name string) {
	r, id := w.newRecord(name)
	if r == nil {
		return
	}
	records := []wire.Record{{Key: r.value(), Value: r.value()}}
	owed := []*owedRecord{r}
	switch name {
	case plainTopic, tieredTopic: // an erasure thins a batch, which compresses
		if w.plan.erasing {
			next := w.ledger.add(name, id.Partition)
			owed, records = append(owed, next), append(records, wire.Record{Key: make([]byte, 100), Value: next.value()})
		}
	case compactedTopic:
		records = append(records, wire.Record{Key: []byte("replaced"), Value: []byte("filler")})
	case delayTopic:
		r.due = w.drawDue(w.plan.distant)
		records[0].Headers = []wire.Header{{Key: []byte("deliver-at"), Value: fmt.Append(nil, r.due)}}
	case queueTopic:
		records[0].Key = r.jobKey()
	}
	w.produce(owed, id, records...)
}

// produce sends records, of which the first are the owed ones.
func (w *adminClients) produce(owed []*owedRecord, id wire.PartitionID, records ...wire.Record) {
	w.calls++
	sentAt := w.Now.Wall
	w.client.produceOnce(id, records, func(result wire.ProduceResult) {
		w.calls--
		for i, r := range owed {
			if result.Code == wire.CodeOK {
				r.ackedAt, r.offset, r.time = w.Now.Mono, result.Base+wire.Offset(i), sentAt
			}
		}
	})
}

func (w *adminClients) schedule() {
	r, id := w.newRecord(targetTopic)
	if r == nil {
		return
	}
	r.due = w.drawDue(w.plan.distant && w.OneIn("admin's clients", 2))
	w.delay(r, id, r.due, wire.Record{Key: r.value(), Value: r.value()})
}

func (w *adminClients) delay(r *owedRecord, id wire.PartitionID, due int64, record wire.Record) {
	req := &wire.ScheduleRequest{Session: wire.DelaySession{ID: w.site.newID()}, Times: []wire.DelayTime{{Millis: due}},
		Batch: w.site.batchOf(wire.BuilderOptions{Topic: id.Topic, Partition: id.Partition}, record)}
	w.calls++
	w.client.callLeader(w.site.shardOf(coord.DelaysTopic, id.String()), req, new(wire.ScheduleResponse), func(err error) {
		w.calls--
		if err == nil {
			r.ackedAt = w.Now.Mono
		}
	})
}

// redrive writes a letter to the retry topic, as a new job.
func (w *adminClients) redrive(e handlertopic.Envelope) {
	retries, source := w.site.image.Topic(retryTopic), w.site.image.Topic(queueTopic)
	if retries == nil || int(e.Partition) >= min(len(retries.States), len(source.States)) {
		return
	}
	r := w.ledger.addCopy(retryTopic, w.ledger.find(e.Value))
	e.Value, e.Attempts, e.Redrives = r.value(), 0, e.Redrives+1
	w.produce([]*owedRecord{r}, wire.PartitionID{Topic: retries.ID, Partition: e.Partition}, e.Seal())
}

// routeOpen reports whether the metadata lets all records of the delay topic pass.
func routeOpen(image *coord.Image) bool {
	source, target := image.Topic(delayTopic), image.Topic(targetTopic)
	return source != nil && target != nil && target.Config.Mirror == coord.MirrorNone && len(target.States) >= len(source.States)
}

// watchRoute tells the ledger which records have had the time to leave the delay topic.
func (w *adminClients) watchRoute() {
	if w.stopped {
		return
	}
	if !routeOpen(w.site.image) || w.Now.Mono < w.faultsEnd {
		w.routeBrokenAt = w.Now.Mono
	}
	if w.Now.Mono-w.routeBrokenAt > takeTime {
		w.ledger.noteTaken(w.Now.Mono - takeTime)
	}
	w.After(100*time.Millisecond, w.watchRoute)
}

// routeWorks reports whether nothing keeps the delay coordinators from taking records now.
func (w *adminClients) routeWorks() bool {
	return routeOpen(w.site.image) && w.Now.Mono-w.routeBrokenAt > 200*time.Millisecond
}
