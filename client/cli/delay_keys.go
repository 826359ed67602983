package cli

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const listedKeyBytes = 128 // as in wire.PendingRecord

func listDelaysByKey(ctx context.Context, f *flags, c *client.Client, topic, key string, limit int, notes io.Writer) error {
	matches, missing := c.ListDelaysByKey(ctx, topic, []byte(key), limit)
	if missing != nil && !incomplete(missing) {
		return missing
	}
	if len(matches) == 0 {
		if err := refuseDelayTopic(ctx, c, topic); err != nil {
			return err
		}
	}
	key = key[:min(len(key), listedKeyBytes)]
	all, staged := []delayJSON{}, 0
	for _, m := range matches {
		all = append(all, delayJSON{m.ID.String(), topic, m.ID.Target.Partition, m.ID.Due,
			key, hexOfBinary(key), uint32(max(m.ValueBytes, 0)), m.Staged})
		if m.Staged {
			staged++
		}
	}
	err := f.print(all, formatDelays(all))
	if staged > 0 {
		fmt.Fprintf(notes, "open transactions hold %d of them\n", staged)
	}
	if len(all) == limit {
		fmt.Fprintln(notes, "the key may have more records; see -n")
	}
	return cmp.Or(err, missing)
}

func cancelDelaysByKey(ctx context.Context, f *flags, c *client.Client, topic string, texts list) error {
	keys := make([][]byte, len(texts))
	for i, text := range texts {
		keys[i] = []byte(text)
	}
	n, err := c.CancelDelaysByKey(ctx, topic, keys...)
	if errors.Is(err, wire.CodeInvalidRequest) {
		return cmp.Or(refuseDelayTopic(ctx, c, topic), err)
	}
	if err != nil {
		return err
	}
	noun := "records"
	if n == 1 {
		noun = "record"
	}
	result := map[string]any{"topic": topic, "keys": texts, "records": n, "cancelled": n > 0}
	if slices.ContainsFunc(texts, func(key string) bool { return hexOfBinary(key) != "" }) {
		var spelled []string
		for _, key := range keys {
			spelled = append(spelled, hex.EncodeToString(key))
		}
		result["keys_hex"] = spelled
	}
	return f.report(result, "cancelled %d %s", n, noun)
}

// refuseDelayTopic returns a usage error that names the target, if the caller can see that topic has one.
func refuseDelayTopic(ctx context.Context, c *client.Client, topic string) error {
	described, _ := c.DescribeTopics(ctx, topic) // only for the advice
	for _, d := range described {
		for _, s := range d.Settings {
			if s.Key == "delay.target" && s.Value != "none" {
				return usageError("%s is a delay topic; name its target, %s, which has the pending records", topic, s.Value)
			}
		}
	}
	return nil
}
