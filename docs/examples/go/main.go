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
	producer, err := c.NewProducer(client.ProducerOptions{})
	if err != nil {
		return err
	}
	defer producer.Close()

	s := service{producer: producer, db: database(env("ORDERS_DB"))}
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

type service struct {
	producer *client.Producer
	db       database
}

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
func (s service) handle(ctx context.Context, d client.Delivery) error {
	id, event := string(d.Key), string(d.Value)
	if !orderID.MatchString(id) || !knownEvent.MatchString(event) {
		return client.Permanent(errors.New("not an order id and a known event"))
	}
	o, err := s.db.load(id)
	if err != nil {
		return err
	}
	if slices.Contains(o.events, event) {
		fmt.Printf("%s: %s is a repeat\n", id, event)
		return nil
	}

	// An event that came early takes effect once the order's state fits it.
	o.events = append(o.events, event)
	for i := 0; i < len(o.events); i++ {
		name, detail, _ := strings.Cut(o.events[i], " ")
		if next, fits := transitions[[2]string{o.state, name}]; fits {
			if err := s.enter(ctx, d.Key, next, detail); err != nil {
				return err
			}
			o.state, i = next, -1
		}
	}

	// Saving comes last, so that a crash repeats the steps above instead of skipping them.
	if err := s.db.save(id, o); err != nil {
		return err
	}
	fmt.Printf("%s: %s -> %s\n", id, event, o.state)
	return nil
}

// enter does the work for an order's next state.
func (s service) enter(ctx context.Context, order []byte, state, detail string) error {
	switch state {
	case "open":
		return s.startTimeout(ctx, order, detail)
	case "paid":
		return s.cancelTimeout(ctx, order)
	case "shipped":
		return s.ship(detail)
	}
	return nil
}

// startTimeout uses the delay topic rather than Producer.Schedule, because the Java and
// Python services can cancel only what came through that topic.
func (s service) startTimeout(ctx context.Context, order []byte, delay string) error {
	_, err := s.producer.Produce(ctx, client.Record{
		Topic:   "orders-later",
		Key:     order,
		Value:   []byte("timeout"),
		Headers: []wire.Header{{Key: []byte("delay"), Value: []byte(delay)}},
	})
	return err
}

// cancelTimeout writes a tombstone: the key with a null value.
func (s service) cancelTimeout(ctx context.Context, order []byte) error {
	_, err := s.producer.Produce(ctx, client.Record{Topic: "orders-later", Key: order})
	return err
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
