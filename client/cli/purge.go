package cli

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
)

// purgeFlags are the flags of the commands that delete records. The zero value does nothing.
type purgeFlags struct{ now, wait bool }

func (p *purgeFlags) register(f *flags) {
	f.BoolVar(&p.now, "purge", false, "remove the bytes from all replicas and the object store now, not within minutes")
	f.BoolVar(&p.wait, "wait", false, "with --purge, wait until they are gone")
}

func (p *purgeFlags) check() error {
	if p.wait && !p.now {
		return usageError("--wait needs --purge")
	}
	return nil
}

func (p *purgeFlags) run(ctx context.Context, c *client.Client, notes io.Writer, topic string, partitions ...int32) error {
	if !p.now {
		return nil
	}
	purges := make([]*client.Purge, len(partitions))
	err := task.Limited(len(purges), maxChanges, func(i int) (err error) {
		purges[i], err = client.StartPurge(ctx, c, topic, partitions[i])
		return err
	})
	if err == nil && p.wait {
		var printing sync.Mutex
		tell := func(reason string) {
			printing.Lock()
			defer printing.Unlock()
			fmt.Fprintln(notes, printable(reason))
		}
		err = task.Limited(len(purges), maxChanges, func(i int) error { return purges[i].Wait(ctx, tell) })
	}
	if err != nil {
		return fmt.Errorf("the records are deleted, but their bytes may remain: %w", err)
	}
	return nil
}
