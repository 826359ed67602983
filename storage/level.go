package storage

import (
	"fmt"

	"github.com/teralog/teralog/storage/internal/statefile"
)

// MaxLevel is the newest feature level whose files this package understands.
const MaxLevel = statefile.MaxLevel

// Level returns the feature level of the directory. Binaries that do not know
// that level refuse to open it.
func (d *Dir) Level() int { return int(d.level.Load()) }

// RaiseLevel durably raises the feature level; it never lowers it. Call it before
// writing anything in a format of that level: an older binary would take unknown
// batches for a torn tail and cut them.
func (d *Dir) RaiseLevel(level int) error {
	if level <= d.Level() {
		return nil
	}
	if err := d.usable(); err != nil {
		return err
	}
	d.saving <- struct{}{}
	defer func() { <-d.saving }()
	return d.settle(d.writeIdentity(max(level, d.Level())))
}

func (d *Dir) writeIdentity(level int) error {
	if level > MaxLevel {
		return fmt.Errorf("feature level %d is above %d: %w", level, MaxLevel, ErrNewer)
	}
	if err := d.writeState(statefile.IdentityFile.WithVersion(uint16(level)), identityName, d.identity.Encode()); err != nil {
		return err
	}
	d.level.Store(int32(level))
	return nil
}
