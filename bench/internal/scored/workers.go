package scored

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const (
	workersTopic     = "bench-workers"
	manyWorkers      = 64
	recordsPerWorker = 100
	workerKeys       = 1000
	handlerTime      = 10 * time.Millisecond
)

// measureWorkers compares many handler workers on one partition with one.
func measureWorkers(ctx context.Context, c *client.Client, p *client.Producer) (Score, error) {
	_, err := c.CreateTopic(ctx, client.TopicSpec{Name: workersTopic})
	for n := 0; n < manyWorkers*recordsPerWorker && err == nil; n++ {
		err = p.ProduceAsync(ctx, client.Record{Topic: workersTopic, Key: fmt.Append(nil, n%workerKeys), Value: make([]byte, 100)}, nil)
	}
	if err != nil {
		return Score{}, err
	}
	one, err := handlerRate(ctx, c, 1)
	if err != nil {
		return Score{}, err
	}
	many, err := handlerRate(ctx, c, manyWorkers)
	note := fmt.Sprintf("%.0f against %.0f records/s; %d keys, %v per record", many, one, workerKeys, handlerTime)
	return AtLeast(fmt.Sprintf("%d handler workers against one", manyWorkers), many/one, 50, "x", note), err
}

// handlerRate returns records per second, from the first call to the last return.
func handlerRate(ctx context.Context, c *client.Client, workers int) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	records := workers * recordsPerWorker
	o := client.HandlerOptions{Workers: workers, GroupOptions: client.GroupOptions{
		Group: fmt.Sprint("workers-", workers), Topics: []string{workersTopic}, Range: client.Range{To: client.At(wire.Offset(records))}}}
	var mu sync.Mutex
	var took time.Duration
	began := sync.OnceValue(time.Now)
	err := c.Handle(ctx, o, func(context.Context, client.Delivery) error {
		began()
		time.Sleep(handlerTime)
		mu.Lock()
		defer mu.Unlock()
		took = time.Since(began())
		return nil
	})
	return float64(records) / took.Seconds(), err
}
