package cli

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

const listedKeyBytes = 128 // as in wire.PendingRecord

func listDelaysByKey(ctx context.Context, f *flags, c *client.Client, topic, key string, limit int) error {
	matches, missing := c.ListDelaysByKey(ctx, topic, []byte(key), limit)
	if missing != nil && !incomplete(missing) {
		return missing
	}
	if len(matches) == 0 {
		if err := refuseDelayTopic(ctx, c, topic); err != nil {
			return err
		}
	}
	return cmp.Or(printDelayMatches(f, topic, matches, limit), missing)
}

func printDelayMatches(f *flags, topic string, matches []wire.DelayMatch, limit int) error {
	all, staged := []delayJSON{}, 0
	for _, m := range matches {
		key := string(m.Key[:min(len(m.Key), listedKeyBytes)])
		all = append(all, delayJSON{m.ID.String(), topic, m.ID.Target.Partition, m.ID.Due,
			key, hexOfBinary(key), uint32(max(m.ValueBytes, 0)), m.Staged})
		if m.Staged {
			staged++
		}
	}
	err := f.print(all, formatDelays(all))
	if staged > 0 {
		fmt.Fprintf(f.notes, "open transactions hold %d of them\n", staged)
	}
	if len(all) == limit {
		fmt.Fprintln(f.notes, "there may be more records; see -n")
	}
	return err
}

func cancelDelaysByKey(ctx context.Context, f *flags, c *client.Client, topic string, texts list, s *recordSelector) error {
	var keys [][]byte
	for _, text := range texts {
		forms := []wire.Filter{{Key: []byte(text)}}
		if s.Decoder != nil {
			var err error
			if forms, err = (recordfilter.Filter{f.keyCondition(text)}).Delegated(s.Decoder, topic); err != nil {
				return keysUnknown(err)
			}
		}
		for _, form := range forms {
			if form.Key == nil {
				return usageError("--key %.100q: its stored form is unknown; use --filter key=KEY, or --key-hex", text)
			}
			keys = append(keys, form.Key)
		}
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
		for _, key := range texts {
			spelled = append(spelled, hex.EncodeToString([]byte(key)))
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
