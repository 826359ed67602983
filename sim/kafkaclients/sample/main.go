// Sample is the share group's member in testdata/data/generate.sh.
//
//	sample BROKER GROUP TOPIC
//
// It accepts, releases or rejects each record as its value says, and keeps any other. After
// the value "last" it exits without closing its session, so that its locks stay.
package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var outcomes = map[string]kgo.AckStatus{
	"accept": kgo.AckAccept, "release": kgo.AckRelease, "reject": kgo.AckReject, "last": kgo.AckAccept,
}

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: sample BROKER GROUP TOPIC")
	}
	if err := work(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		log.Fatal(err)
	}
}

func work(broker, group, topic string) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ShareGroup(group), kgo.ConsumeTopics(topic))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for last := false; !last; {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, r := range fetches.Records() {
			if outcome, known := outcomes[string(r.Value)]; known {
				r.Ack(outcome)
			}
			last = last || string(r.Value) == "last"
		}
	}
	return c.FlushAcks(ctx)
}
