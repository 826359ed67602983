package demo

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// Billing turns each checkout into an invoice and a delayed reminder, in one
// transaction. It goes on while a broker is cut off from its peers.
const (
	checkoutTopic = "order_checkout"
	mailTopic     = "order_mail"
	billingGroup  = "billing"
	phaseOrders   = 200 // before, during and after the cut
	mailsPerOrder = 2
	servedWithin  = 15 * time.Second
)

// A shop is the producer of checkouts, billing, and the reader of the mail.
type shop struct {
	c        *client.Client
	checkout *client.Producer
	placed   int
	mailed   atomic.Int64
}

func (d *demo) cutOff(ctx context.Context) error {
	d.say("cut-off: restarting the brokers behind relays")
	if err := d.cluster.RelayPeers(ctx); err != nil {
		return err
	}
	for _, topic := range []string{checkoutTopic, mailTopic} {
		if err := d.topic(ctx, topic, ordersPartitions); err != nil {
			return err
		}
	}
	victim, err := d.leader(ctx, checkoutTopic)
	if err != nil {
		return err
	}
	// The shop is given only the address of the broker that will be cut off.
	s := new(shop)
	if s.c, err = client.New(client.Options{Servers: d.cluster.Servers()[victim-1 : victim], Name: "shop"}); err != nil {
		return err
	}
	defer s.c.Close()
	if s.checkout, err = s.c.NewProducer(client.ProducerOptions{}); err != nil {
		return err
	}
	defer s.checkout.Close()

	var services sync.WaitGroup
	defer services.Wait()
	ctx, cancel := context.WithTimeout(ctx, scenarioTime)
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	services.Go(func() { fail(s.bill(ctx)) })
	services.Go(func() { fail(s.readMail(ctx)) })
	if err := s.sell(ctx); err != nil {
		return err
	}
	if err := d.sellWithout(ctx, s, victim); err != nil {
		return fmt.Errorf("with broker %d cut off: %w", victim, err)
	}
	if err := s.sell(ctx); err != nil {
		return err
	}
	if err := d.checkInSync(ctx, fmt.Sprintf("cut-off: broker %d reconnected", victim), mailTopic); err != nil {
		return err
	}
	return d.checkMail(ctx, s.placed)
}

// sellWithout keeps a broker cut off until a round of orders is through.
func (d *demo) sellWithout(ctx context.Context, s *shop, victim int) error {
	d.say("cut-off: broker %d reaches no other broker", victim)
	d.cluster.Isolate(victim)
	defer d.cluster.Reconnect()
	began := time.Now()
	if err := s.sell(ctx); err != nil {
		return err
	}
	took := time.Since(began)
	const served = "%d orders billed within %v"
	d.add(step{Name: fmt.Sprintf("cut-off: broker %d loses its peers", victim), Stall: took.Milliseconds()},
		fmt.Sprintf(served, phaseOrders, servedWithin), fmt.Sprintf(served, phaseOrders, max(took.Round(time.Millisecond), servedWithin)))

	servers := d.cluster.Servers()
	for _, check := range []struct{ name, server, want string }{
		{"clients still reach it", servers[victim-1], "no_controller"},
		{"the others report it", servers[victim%len(servers)], "broker_down"},
	} {
		kinds, err := findingsAt(ctx, check.server)
		if err != nil {
			return err
		}
		found := fmt.Sprint(kinds)
		if slices.Contains(kinds, check.want) {
			found = check.want
		}
		d.add(step{Name: "cut-off: " + check.name}, "health: "+check.want, "health: "+found)
	}
	return nil
}

// findingsAt returns the kinds of findings that one broker reports.
func findingsAt(ctx context.Context, server string) (kinds []string, err error) {
	conn, err := rpc.Dial(ctx, &net.Dialer{}, server, rpc.DialOptions{})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	var health wire.HealthResponse
	err = conn.Do(ctx, &wire.HealthRequest{}, &health)
	for _, f := range health.Findings {
		kinds = append(kinds, f.Kind)
	}
	return kinds, err
}

// sell places a round of orders in all partitions and waits for their mail.
func (s *shop) sell(ctx context.Context) error {
	for range phaseOrders {
		if err := s.checkout.ProduceAsync(ctx, client.Record{Topic: checkoutTopic, Key: []byte(orderID(s.placed))}, nil); err != nil {
			return err
		}
		s.placed++
	}
	for want := int64(s.placed * mailsPerOrder); s.mailed.Load() < want; time.Sleep(10 * time.Millisecond) {
		if ctx.Err() != nil {
			return fmt.Errorf("%d of %d invoices and reminders arrived: %w", s.mailed.Load(), want, context.Cause(ctx))
		}
	}
	return s.checkout.Flush(ctx)
}

func (s *shop) bill(ctx context.Context) error {
	o := client.ProcessOptions{TxnID: billingGroup, Group: client.GroupOptions{Group: billingGroup, Topics: []string{checkoutTopic}}}
	return s.c.Process(ctx, o, func(ctx context.Context, tx *client.TxnProducer, in []client.Message) error {
		var reminders []client.DelayedRecord
		for _, m := range in {
			if err := tx.ProduceAsync(ctx, client.Record{Topic: mailTopic, Key: m.Key, Value: []byte("invoice")}, nil); err != nil {
				return err
			}
			reminders = append(reminders, client.DelayedRecord{Topic: mailTopic, Key: m.Key, Value: []byte("reminder"), After: 50 * time.Millisecond})
		}
		_, err := tx.ScheduleAll(ctx, reminders)
		return err
	})
}

func (s *shop) readMail(ctx context.Context) error {
	return loadgen.ReadTopic(ctx, s.c, readCommitted, mailTopic, client.Range{}, func(records []client.Message) error {
		s.mailed.Add(int64(len(records)))
		return nil
	})
}

func (d *demo) checkMail(ctx context.Context, orders int) error {
	const name = "cut-off: one invoice, then one reminder"
	mail := map[string][]string{}
	_, err := d.read(ctx, name, mailTopic, client.Range{To: client.End()}, func(m *client.Message) error {
		mail[string(m.Key)] = append(mail[string(m.Key)], string(m.Value))
		return nil
	})
	right := 0
	for _, sent := range mail {
		if slices.Equal(sent, []string{"invoice", "reminder"}) {
			right++
		}
	}
	d.add(step{Name: name}, fmt.Sprint(orders, " orders"), fmt.Sprint(right, " orders"))
	return err
}
