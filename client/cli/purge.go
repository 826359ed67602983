package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/teralog/teralog/client"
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
	var err error
	for i := 0; err == nil && i < len(partitions); i++ {
		purges[i], err = client.StartPurge(ctx, c, topic, partitions[i])
	}
	for i := 0; err == nil && p.wait && i < len(purges); i++ {
		err = purges[i].Wait(ctx, func(reason string) { fmt.Fprintln(notes, printable(reason)) })
	}
	if err != nil {
		return fmt.Errorf("the records are deleted, but their bytes may remain: %w", err)
	}
	return nil
}
