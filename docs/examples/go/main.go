// Command orders is the order service that ../README.md describes, with Teralog's Go client.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	c, err := connect()
	if err != nil {
		return err
	}
	defer c.Close()

	s := service{db: database(env("ORDERS_DB"))}
	return c.Handle(ctx, client.HandlerOptions{
		GroupOptions: client.GroupOptions{Group: "fulfilment", Topics: []string{"orders"}},
		Workers:      8,
		OnFailure:    func(f client.Failure) { fmt.Printf("%s: %s failed: %v\n", f.Key, f.Value, f.Err) },
	}, s.handle)
}

func connect() (*client.Client, error) {
	tlsConfig, err := client.TLSFiles{CA: env("ORDERS_CA")}.Config()
	if err != nil {
		return nil, err
	}
	return client.New(client.Options{
		Servers:     strings.Split(env("ORDERS_BROKERS"), ","),
		TLS:         tlsConfig,
		Credentials: &wire.Credentials{User: "fulfilment", Password: env("ORDERS_PASSWORD")},
	})
}

func env(name string) string {
	value := os.Getenv(name)
	if value == "" {
		log.Fatalf("%s is not set", name)
	}
	return value
}

type service struct{ db database }

var (
	orderID    = regexp.MustCompile(`^[\w-]{1,64}$`)
	knownEvent = regexp.MustCompile(`^(created \d{1,3}[smh]|paid|timeout|packed [A-Z]{2}|delivered)$`)
)

// transitions maps a state and an event to the next state.
var transitions = map[[2]string]string{
	{"new", "created"}:       "open",
	{"open", "paid"}:         "paid",
	{"open", "timeout"}:      "expired",
	{"expired", "paid"}:      "refunded",
	{"paid", "packed"}:       "shipped",
	{"shipped", "delivered"}: "closed",
}

// handle adds one event to its order. The queue retries the event after an error,
// and makes it a dead letter after a permanent one.
func (s service) handle(_ context.Context, d client.Delivery) error {
	id, event := string(d.Key), string(d.Value)
	if !orderID.MatchString(id) || !knownEvent.MatchString(event) {
		return client.Permanent(errors.New("not an order id and a known event"))
	}
	o, err := s.db.load(id)
	if err != nil {
		return err
	}
	if slices.Contains(o.events, event) {
		// The service may have crashed after saving the event and before its record was written.
		emitTimeout(d, o)
		fmt.Printf("%s: %s is a repeat\n", id, event)
		return nil
	}

	// An event that came early takes effect once the order's state fits it.
	o.events = append(o.events, event)
	for i := 0; i < len(o.events); i++ {
		name, detail, _ := strings.Cut(o.events[i], " ")
		if next, fits := transitions[[2]string{o.state, name}]; fits {
			if next == "shipped" {
				if err := s.ship(detail); err != nil {
					return err
				}
			}
			o.state, i = next, -1
		}
	}

	// Saving comes after shipping, so that a crash repeats that instead of skipping it.
	if err := s.db.save(id, o); err != nil {
		return err
	}
	emitTimeout(d, o)
	fmt.Printf("%s: %s -> %s\n", id, event, o.state)
	return nil
}

// emitTimeout starts or cancels the time-out of an order that has d's event. It depends only on
// what is saved, so a repeat emits the same, unless the order has moved on since.
//
// It uses the delay topic rather than Producer.Schedule, because the Java and Python services
// can cancel only what came through that topic.
func emitTimeout(d client.Delivery, o order) {
	event := string(d.Value)
	created := slices.IndexFunc(o.events, func(e string) bool { return strings.HasPrefix(e, "created ") })
	switch {
	case o.state == "open" && event == o.events[created]:
		d.Emit(client.Record{
			Topic:   "orders-later",
			Key:     d.Key,
			Value:   []byte("timeout"),
			Headers: []wire.Header{{Key: []byte("delay"), Value: []byte(strings.TrimPrefix(event, "created "))}},
		})
	case event == "paid":
		d.Emit(client.Record{Topic: "orders-later", Key: d.Key}) // a tombstone: the key with a null value
	}
}

func (s service) ship(country string) error {
	countries, err := s.db.countries()
	if err != nil {
		return err
	}
	if !slices.Contains(countries, country) {
		return client.Permanent(fmt.Errorf("no carrier for %s", country))
	}
	return nil
}
