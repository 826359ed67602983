package cli

import (
	"context"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const produceHelp = `Usage: teralog produce TOPIC [flags]

Writes records from standard input or a file, and prints the partition and offset
of each once it is acknowledged. --input takes:
  lines  one record on each line; handles a byte order mark, UTF-16 and CRLF
  raw    one record on each line, split at LF, every other byte unchanged
  jsonl  JSON objects with key, value, headers and time, as printed by
         consume, dlq peek, kcat -J or rpk. Their topic and offset are ignored,
         and their partition is ignored unless --keep-partition is set.
  csv    each row becomes a JSON object of strings, named by the heading;
         --key-column names the column of the key

After Ctrl-C, records already read have 5 seconds to be delivered; produce then
names the last line it read and exits with status 130.

--txn commits at the end of input; an interrupt or a bad line aborts instead.
--delay and --deliver-at print an id for each record, which delay cancel takes.

  echo hello | teralog produce greetings
  teralog produce orders -K: -H tenantId=7 <orders.txt
  teralog produce orders --txn nightly-import <orders.txt
  teralog produce orders --input csv --key-column order <corrections.csv
  echo o-17 | teralog produce expiries --delay 30m
  teralog consume orders --until-end -o jsonl | teralog produce copy --input jsonl -q
`

// produceLinger fills the batches although lines are parsed more slowly than brokers respond. The end of the input does not wait for it.
const produceLinger = 20 * time.Millisecond

var acksByName = map[string]client.Acks{"0": client.AcksNone, "1": client.AcksLeader, "all": client.AcksAll, "-1": client.AcksAll}

// Produce is the command `teralog produce`.
func Produce(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(produceHelp, out)
	f.notes.w = notes
	f.formats("text", "jsonl")
	s, mode := newSource(f), newProduceMode(f)
	codec := f.String("z", "none", "compression: none, gzip, snappy or zstd")
	acks := f.String("acks", "all", "acknowledgement to wait for: 0 (none), 1 (the leader), all or -1 (all in-sync replicas)")
	file := f.String("file", "", "read this file instead of standard input")
	quiet := f.Bool("q", false, "do not print acknowledgements")
	timeout := f.Duration("delivery-timeout", 2*time.Minute, "how long to try to deliver a record")
	f.Alias("z", "compression")
	f.Alias("q", "quiet")
	if i := slices.Index(args, "-K="); i >= 0 { // like -K:, not an empty delimiter
		args = slices.Concat(args[:i], []string{"-K=="}, args[i+1:])
	}
	produce := func(c *client.Client, args []string) (err error) {
		if err := oneOf("--acks", *acks, "0", "1", "all", "-1"); err != nil {
			return err
		}
		o := client.ProducerOptions{Linger: produceLinger, DeliveryTimeout: *timeout, Acks: acksByName[*acks]}
		if o.Codec, err = wire.ParseCodec(strings.ToLower(*codec)); err != nil {
			return usageError("-z: %w", err)
		}
		if err := mode.check(o.Acks); err != nil {
			return err
		}
		if err := s.bind(ctx, f, c, args[0]); err != nil {
			return err
		}
		progress := newProgress(f.notes, "sent", 0)
		if *file != "" && *file != "-" {
			opened, err := awaitIO(ctx, func() (*os.File, error) { return os.Open(*file) }) // a FIFO blocks
			if err != nil {
				return err
			}
			defer opened.Close()
			if st, err := opened.Stat(); err == nil {
				progress.size = st.Size()
			}
			in = opened
		}
		d := newDelivery(&interruptibleWriter{ctx: ctx, w: out}, f.notes, f.format, *quiet)
		return produceRun{mode, c, o, d, func(sending context.Context, to sink) (int64, error) {
			return d.send(ctx, sending, to, s, s.reader(interruptible(ctx, in)), progress)
		}}.run(ctx)
	}
	return f.runLocal(ctx, args, 1, 1, func(args []string) error {
		if f.IsSet("expect-offset") && f.IsSet("delivery-timeout") && *timeout > 0 { // a conditional append is one request
			f.requestTimeout = *timeout
		}
		return f.connect(ctx, func(c *client.Client) error { return produce(c, args) })
	})
}
