package scored

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func alterTopic(ctx context.Context, t *loadgen.Target, topic, key, value string) error {
	return t.Client.AlterTopic(ctx, topic, client.TopicChange{Set: []wire.Setting{{Key: key, Value: value}}})
}

// fillKeyed writes n records of size bytes, with 8-byte keys, to partition 0.
func fillKeyed(ctx context.Context, t *loadgen.Target, topic string, n int64, size int, key func(i int64) int64) error {
	p, err := t.Client.NewProducer(client.ProducerOptions{})
	if err != nil {
		return err
	}
	defer p.Close()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	acked := func(_ client.Ack, err error) {
		if err != nil {
			fail(err)
		}
	}
	r := client.Record{Topic: topic, Pinned: true, Value: make([]byte, size-8)}
	rand.NewChaCha8([32]byte{}).Read(r.Value)
	for i := int64(0); i < n && err == nil; i++ {
		r.Key = binary.BigEndian.AppendUint64(nil, uint64(key(i)))
		err = p.ProduceAsync(ctx, r, acked)
	}
	return errors.Join(err, p.Flush(ctx), context.Cause(ctx))
}

// readBack reads a topic up to an offset, or with 0 to its end, and checks the
// number of records.
func readBack(ctx context.Context, t *loadgen.Target, topic string, until wire.Offset, want int64) error {
	r := client.Range{From: client.Start(), To: client.End()}
	if until > 0 {
		r.To = client.At(until)
	}
	var got int64
	err := loadgen.ReadTopic(ctx, t.Client, client.ConsumerOptions{}, topic, r, func(records []client.Message) error {
		got += int64(len(records))
		return nil
	})
	if err != nil {
		return err
	}
	if got != want {
		return fmt.Errorf("read %d records of %s, expected %d", got, topic, want)
	}
	return nil
}

// observe returns how long f takes and the first broker's peak anonymous memory meanwhile.
func observe(t *loadgen.Target, f func() error) (took time.Duration, peak float64, err error) {
	var ended atomic.Bool
	sampled := make(chan error)
	go func() {
		var err error
		for more := true; more && err == nil; time.Sleep(20 * time.Millisecond) {
			var anonymous int64
			_, anonymous, err = loadgen.ResidentBytes(t.Brokers()[0].PID)
			peak, more = max(peak, float64(anonymous)), !ended.Load()
		}
		sampled <- err
	}()
	began := time.Now()
	err = f()
	took = time.Since(began)
	ended.Store(true)
	err = errors.Join(err, <-sampled)
	return took, peak, err
}
