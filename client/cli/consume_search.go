package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// A searchProgress shows how far the brokers have come with a filter. Records cannot show
// that, since there may be none for minutes. A nil one shows nothing.
type searchProgress struct {
	w      io.Writer
	ranges []searchedRange
	shown  bool
}

type searchedRange struct {
	topic     string
	partition int32
	from      wire.Offset
}

// add notes where a partition that has just been assigned begins.
func (s *searchProgress) add(x *client.Consumer, topic string, partition int32) {
	if from, _, err := x.Position(topic, partition); s != nil && err == nil {
		s.ranges = append(s.ranges, searchedRange{topic, partition, from})
	}
}

// poll is x.Poll, with a line of progress while that waits.
func (s *searchProgress) poll(ctx context.Context, x *client.Consumer) ([]client.Message, error) {
	if s == nil {
		return x.Poll(ctx)
	}
	defer s.show("")
	for {
		step, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		records, err := x.Poll(step)
		cancel()
		if ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return records, err
		}
		s.show(s.line(x))
	}
}

// line is empty once the search only waits for new records.
func (s *searchProgress) line(x *client.Consumer) string {
	var done, total wire.Offset
	for _, r := range s.ranges {
		if next, end, err := x.Position(r.topic, r.partition); err == nil {
			done += next - r.from
			total += max(end, next) - r.from
		}
	}
	if done >= total {
		return ""
	}
	return fmt.Sprintf("searched %d of %d records (%.0f %%)", done, total, 100*float64(done)/float64(total))
}

func (s *searchProgress) show(line string) {
	if s.shown || line != "" {
		fmt.Fprintf(s.w, "\r\x1b[K%s", line)
	}
	s.shown = line != ""
}
