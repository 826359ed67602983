package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
)

// txnLookupTimeout keeps an unavailable coordinator from holding up a note.
const txnLookupTimeout = 2 * time.Second

// withoutTxnWaits hides the wait for an open transaction, which is no failure. The
// transaction's own time-out ends it.
func withoutTxnWaits(lastError func() error) func() error {
	return func() error {
		err := lastError()
		if _, waits := errors.AsType[*client.OpenTxnError](err); waits {
			return nil
		}
		return err
	}
}

// announceTxnWaits tells notes which transaction a read to the end waits for, until stop is called.
func announceTxnWaits(ctx context.Context, c *client.Client, notes io.Writer) (stop func()) {
	next := firstWarning
	awaited := func() error {
		if open, waits := errors.AsType[*client.OpenTxnError](c.LastError()); waits {
			return open
		}
		return nil
	}
	return watchTrouble(awaited, func(cause error, lasted time.Duration) {
		switch open, waits := errors.AsType[*client.OpenTxnError](cause); {
		case !waits:
			next = firstWarning
		case lasted >= next:
			next += repeatWarning
			fmt.Fprintf(notes, "waiting for %v: %v; %s\n", lasted, open, nameTxns(ctx, c, open))
		}
	})
}

// nameTxns describes the open transactions of a partition, as far as the caller may see them.
func nameTxns(ctx context.Context, c *client.Client, open *client.OpenTxnError) string {
	ctx, cancel := context.WithTimeout(ctx, txnLookupTimeout)
	defer cancel()
	txns, _ := c.ListTxns(ctx, true) // a part will do
	var names []string
	for _, t := range txns {
		if slices.Contains(t.Partitions, open.ID) {
			left := time.Duration(max(int64(t.TimeoutMillis)-t.AgeMillis, 0)) * time.Millisecond
			names = append(names, fmt.Sprintf("transaction %q times out in %v", t.Producer.TxnID, left.Round(time.Second)))
		}
	}
	if len(names) == 0 {
		return "see `teralog txn ls`"
	}
	return strings.Join(names[:min(len(names), 3)], ", ")
}
