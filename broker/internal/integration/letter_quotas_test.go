package integration

import (
	"context"
	"crypto/rand"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

var (
	ownedByBob   = []wire.Setting{{Key: "owner", Value: "user:bob"}}
	letterTopics = []string{wire.RetryTopic("g", "orders"), wire.DeadLetterTopic("g")}
)

// withReader lets alice read one record of a topic whose owner, bob, has a quota of partitions.
func withReader(t *testing.T, partitions int64, f func(context.Context, *secured)) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.want(nil, s.admin.CreateUser(ctx, wire.User{Name: "bob", Tenant: "shop"}, canary))
		s.want(nil, s.admin.AlterTopic(ctx, "orders", client.TopicChange{Set: ownedByBob}))
		s.want(nil, s.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaUser, Name: "bob", Partitions: partitions}))
		s.want(nil, s.admin.CreateACLs(ctx, aliceReadsQueue))
		s.allow(wire.OpRead)
		s.want(nil, s.produce(s.admin, 1))
		f(ctx, s)
	})
}

func (s *secured) wantAliceCharged(partitions int) {
	s.t.Helper()
	if got := s.Broker(1).Image().OwnedPartitions("alice"); got != partitions {
		s.t.Errorf("alice is charged %d partitions, want %d", got, partitions)
	}
}

func TestLetterTopicsCountForTheConsumer(t *testing.T) {
	withReader(t, 1, func(ctx context.Context, s *secured) {
		s.makeQueue()
		s.want(nil, s.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaUser, Name: "alice", Partitions: 1}))
		s.want(context.DeadlineExceeded, drainQueue(s.alice, "orders", 5*time.Second, rejectJob))
		s.Stop(1)
		s.Restart(1)
		time.Sleep(30 * time.Second)
		if s.Broker(1).Image().Topic(wire.DeadLetterTopic("g")) != nil {
			s.t.Error("a restart has lifted the consumer's quota")
		}
		s.want(nil, s.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaUser, Name: "alice", Partitions: 2}))
		s.want(nil, drainQueue(s.alice, "orders", 5*time.Second, rejectJob))
		s.wantAliceCharged(2)
	})
}

func TestLetterTopicsOfTheSourcesOwnerPassToTheConsumer(t *testing.T) {
	for _, isQueue := range []bool{false, true} {
		withReader(t, 4, func(ctx context.Context, s *secured) {
			if isQueue {
				s.makeQueue()
			}
			for _, name := range letterTopics {
				_, err := s.admin.CreateTopic(ctx, client.TopicSpec{Name: name, Settings: ownedByBob})
				s.want(nil, err)
			}
			if isQueue { // which takes bob to his quota
				s.want(nil, s.admin.AddPartitions(ctx, "orders", 2, false))
			}
			s.want(nil, drainQueue(s.alice, "orders", time.Minute, rejectJob))
			if isQueue {
				s.wantAliceCharged(3)
			} else { // a handler's topics never got the source's owner, who must then be a consumer
				s.wantAliceCharged(0)
			}
		})
	}
}

func TestLettersStopAtTheConsumersQuota(t *testing.T) {
	withReader(t, 1, func(ctx context.Context, s *secured) {
		s.makeQueue()
		limit := func(tenant string, bytes int64) {
			s.want(nil, s.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaTenant, Name: tenant, StoredBytes: bytes}))
		}
		p, err := s.admin.NewProducer(client.ProducerOptions{})
		s.want(nil, err)
		value := make([]byte, 200<<10)
		rand.Read(value)
		for range 15 {
			_, err := p.Produce(ctx, client.Record{Topic: "orders", Value: value})
			s.want(nil, err)
		}
		limit("shop", 4<<20)
		limit("default", 1<<20)
		s.want(context.DeadlineExceeded, drainQueue(s.alice, "orders", 15*time.Second, rejectJob))

		s.Stop(1) // the rest needs no worker
		s.Restart(1)
		limit("default", 8<<20)
		time.Sleep(30 * time.Second)
		letters := 0
		for _, err := range s.alice.DeadLetters(ctx, "g") {
			s.want(nil, err)
			letters++
		}
		if letters != 16 {
			s.t.Errorf("got %d letters, want 16", letters)
		}
		s.want(nil, s.produce(s.admin, 1))
	})
}
