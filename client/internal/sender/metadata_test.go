package sender

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestIdleTopicIsForgottenWithoutReusingSequences(t *testing.T) {
	for _, txnID := range []string{"", "txn"} {
		bubble(t, map[string]int{"t": 1, "rare": 1}, func(t *testing.T, b *fake) {
			s := b.sender(t, Config{TxnID: txnID})
			f := func(topic string, wantTopics int) {
				t.Helper()
				if _, _, err := s.Produce(t.Context(), &Record{Topic: topic}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)
				if got := s.Topics(); len(got) != wantTopics {
					t.Fatalf("transactional id %q: the sender keeps %v, want %d topics", txnID, got, wantTopics)
				}
			}

			if txnID != "" {
				s.BeginTxn(wire.TxnProducer{ID: 100})
			}
			f("rare", 1)
			f("t", 2)
			time.Sleep(forgetAfter)
			if txnID != "" {
				f("t", 2)
				s.BeginTxn(wire.TxnProducer{ID: 101})
			}
			f("t", 1)
			f("rare", 2)
			if got := b.records("rare", 0); len(got) != 2 {
				t.Errorf("transactional id %q: the log has %v, want two records", txnID, got)
			}
		})
	}
}
