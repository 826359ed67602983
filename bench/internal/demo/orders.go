package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// The order centre: every order goes through six stages, keyed by its id, so
// that they lie in one partition in order. A bug made inventory reserve twice
// for the orders of one quarter of an hour; a second reader finds that window
// by time and compensates each of them once.
const (
	ordersTopic        = "order_event"
	compensationsTopic = "order_compensation"
	ordersPartitions   = 6
	orderCount         = 12_000
	tenants            = 8
)

var stages = [...]string{"order", "inventory", "payment", "invoice", "logistics", "completion"}

// faultyStage is the stage that went wrong.
const faultyStage = 1

var (
	ordersBegin = time.Date(2026, 6, 18, 20, 0, 0, 0, time.UTC)
	faultBegin  = ordersBegin.Add(90 * time.Minute)
	faultEnd    = faultBegin.Add(15 * time.Minute)
)

const (
	orderEvery = time.Second                    // from one order to the next
	stageEvery = 7*time.Minute + 30*time.Second // from one stage of an order to the next
)

func orderID(n int) string { return fmt.Sprintf("order-%06d", n) }

func stageTime(order, stage int) time.Time {
	return ordersBegin.Add(time.Duration(order)*orderEvery + time.Duration(stage)*stageEvery)
}

// faulty reports whether the order's reservation fell into the bad window.
func faulty(order int) bool {
	at := stageTime(order, faultyStage)
	return !at.Before(faultBegin) && at.Before(faultEnd)
}

func orderEvent(order, stage int) client.Record {
	quantity := 1
	if stage == faultyStage && faulty(order) {
		quantity = 2
	}
	return client.Record{
		Topic: ordersTopic,
		Key:   []byte(orderID(order)),
		Value: fmt.Appendf(nil, `{"stage":%d,"quantity":%d}`, stage, quantity),
		Headers: []wire.Header{
			{Key: []byte("tenantId"), Value: strconv.AppendInt(nil, int64(order%tenants), 10)},
			{Key: []byte("traceId"), Value: fmt.Appendf(nil, "%016x", uint64(order)*0x9E3779B97F4A7C15)},
			{Key: []byte("eventType"), Value: []byte(stages[stage])},
		},
		Time: stageTime(order, stage),
	}
}

func (d *demo) orders(ctx context.Context) error {
	indexed := []wire.Setting{{Key: "index.keys", Value: "on"}, {Key: "index.headers", Value: "traceId"}}
	for _, name := range []string{ordersTopic, compensationsTopic} {
		if err := d.topic(ctx, name, ordersPartitions, indexed...); err != nil {
			return err
		}
	}
	victim, err := d.leader(ctx, ordersTopic)
	if err != nil {
		return err
	}
	if err := d.loadOrders(ctx, victim); err != nil {
		return err
	}
	if err := d.readOrders(ctx); err != nil {
		return err
	}
	want := 0
	for n := range orderCount {
		if faulty(n) {
			want++
		}
	}
	// The first repairer dies half-way, inside a transaction. The second aborts that
	// and resumes at the committed offsets, so no order is compensated twice.
	if err := d.repair(ctx, want/2); err != nil {
		return err
	}
	if err := d.repair(ctx, math.MaxInt); err != nil {
		return err
	}
	if err := d.checkRepair(ctx, want); err != nil {
		return err
	}
	if err := d.lookUpOrder(ctx, orderCount/3); err != nil {
		return err
	}
	return d.rejoin(ctx, "orders", ordersTopic, victim)
}

// loadOrders sends the events in the order of their time, orders interleaved
// as they are in life.
func (d *demo) loadOrders(ctx context.Context, victim int) error {
	const total = orderCount * len(stages)
	l, err := d.load()
	if err != nil {
		return err
	}
	next := [len(stages)]int{}
	for n := range total {
		if n == total/2 {
			if err := l.kill(d.cluster, victim); err != nil {
				return err
			}
		}
		stage := 0
		for s := range stages {
			if next[s] < orderCount && (next[stage] == orderCount || stageTime(next[s], s).Before(stageTime(next[stage], stage))) {
				stage = s
			}
		}
		if err := l.send(ctx, orderEvent(next[stage], stage), nil); err != nil {
			return err
		}
		next[stage]++
	}
	s, err := l.finish(ctx, fmt.Sprintf("orders: load, leader %d killed half-way", victim))
	d.add(s, fmt.Sprintf("%d events", total), fmt.Sprintf("%d events", s.Records))
	return err
}

// readOrders checks that each order is complete and in sequence.
func (d *demo) readOrders(ctx context.Context) error {
	reached := map[string]int{}
	broken := map[string]bool{}
	s, err := d.read(ctx, "orders: each order in sequence", ordersTopic, client.Range{To: client.End()}, func(m *client.Message) error {
		id := string(m.Key)
		stage := reached[id]
		if stage == len(stages) || eventType(m) != stages[stage] {
			broken[id] = true
			return nil
		}
		reached[id]++
		return nil
	})
	complete := 0
	for id, n := range reached {
		if n == len(stages) && !broken[id] {
			complete++
		}
	}
	d.add(s, fmt.Sprintf("%d orders", orderCount), fmt.Sprintf("%d orders", complete))
	return err
}

// lookUpOrder finds one order's events by its key.
func (d *demo) lookUpOrder(ctx context.Context, order int) error {
	began := time.Now()
	found, err := d.c.Lookup(ctx, ordersTopic, client.LookupOptions{Filter: wire.Filter{Key: []byte(orderID(order))}})
	took := time.Since(began)
	const text = "%d stages in sequence"
	got := fmt.Sprintf(text, len(found))
	if !slices.EqualFunc(found, stages[:], func(m client.Message, stage string) bool { return eventType(&m) == stage }) {
		got = fmt.Sprintf("%d other events", len(found))
	}
	name := fmt.Sprintf("orders: %s looked up in %.1f ms", orderID(order), took.Seconds()*1000)
	d.add(step{Name: name}, fmt.Sprintf(text, len(stages)), got)
	return err
}

func eventType(m *client.Message) string {
	for _, h := range m.Headers {
		if string(h.Key) == "eventType" {
			return string(h.Value)
		}
	}
	return ""
}

// repair replays the faulty window and compensates its orders in transactions. It
// crashes with one open once it has written crashAfter compensations.
func (d *demo) repair(ctx context.Context, crashAfter int) error {
	const id = "order-repair"
	errCrash := client.ErrClosed
	window := client.Range{From: client.AtTime(client.EventTime, faultBegin.UnixMilli()), To: client.AtTime(client.EventTime, faultEnd.UnixMilli())}
	o := client.ProcessOptions{TxnID: id, Group: client.GroupOptions{Group: id, Topics: []string{ordersTopic}, Range: window, Consumer: client.ConsumerOptions{MaxRecords: 500}}}
	err := d.c.Process(ctx, o, func(ctx context.Context, tx *client.TxnProducer, events []client.Message) error {
		for _, m := range events {
			if eventType(&m) != stages[faultyStage] {
				continue
			}
			r := client.Record{Topic: compensationsTopic, Key: m.Key, Value: []byte(`{"release":1}`), Time: time.UnixMilli(m.Time)}
			if err := tx.ProduceAsync(ctx, r, nil); err != nil {
				return err
			}
			if crashAfter--; crashAfter == 0 {
				defer tx.Close() // which leaves the transaction open
				return cmp.Or(tx.Flush(ctx), errCrash)
			}
		}
		return nil
	})
	if crashAfter == 0 && errors.Is(err, errCrash) {
		return nil
	}
	for ending := true; ending && err == nil; time.Sleep(10 * time.Millisecond) { // until the last commit is visible
		var txn wire.TxnDescription
		txn, err = d.c.DescribeTxn(ctx, id)
		ending = txn.State.Active()
	}
	return err
}

// checkRepair counts the compensations of every order.
func (d *demo) checkRepair(ctx context.Context, want int) error {
	times := map[string]int{}
	s, err := d.read(ctx, "orders: faulty window compensated in transactions", compensationsTopic, client.Range{To: client.End()}, func(m *client.Message) error {
		times[string(m.Key)]++
		return nil
	})
	if err != nil {
		return err
	}
	once, wrong := 0, 0
	for n := range orderCount {
		switch got := times[orderID(n)]; {
		case faulty(n) && got == 1:
			once++
		case got != 0 || faulty(n):
			wrong++
		}
	}
	s.Seconds = 0
	d.add(s, fmt.Sprintf("%d orders once, 0 wrong", want), fmt.Sprintf("%d orders once, %d wrong", once, wrong))
	return nil
}
