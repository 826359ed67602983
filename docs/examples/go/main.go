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

var orderID = regexp.MustCompile(`^[\w-]{1,64}$`)

// handle applies one event to its order. The queue retries the event after an error,
// and makes it a dead letter after a permanent one.
func (s service) handle(ctx context.Context, d client.Delivery) error {
	order := string(d.Key)
	if !orderID.MatchString(order) {
		return client.Permanent(errors.New("the key is not an order id"))
	}
	state, err := s.db.state(order)
	if err != nil {
		return err
	}

	event, detail, _ := strings.Cut(string(d.Value), " ")
	switch {
	case state == "new" && event == "created":
		state, err = "open", s.startTimeout(ctx, d.Key, detail)
	case state == "open" && event == "paid":
		state, err = "paid", s.cancelTimeout(ctx, d.Key)
	case state == "open" && event == "timeout":
		state = "expired"
	case state == "expired" && event == "paid":
		state = "refunded"
	case state == "paid" && event == "packed":
		state, err = "shipped", s.ship(detail)
	case state == "shipped" && event == "delivered":
		state = "closed"
	default: // such as a second delivery, or a time-out that was cancelled too late
		fmt.Printf("%s: %s ignored\n", order, d.Value)
		return nil
	}
	if err != nil {
		return err
	}

	// Saving comes last, so that a crash repeats the step above instead of skipping it.
	if err := s.db.save(order, state); err != nil {
		return err
	}
	fmt.Printf("%s: %s -> %s\n", order, d.Value, state)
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
