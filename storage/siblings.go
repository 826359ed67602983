package storage

import (
	"slices"

	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/wire"
)

// Siblings returns the ids of the node's data directories as the last
// SetSiblings noted them; none if it never was called.
func (d *Dir) Siblings() ([]wire.UUID, error) {
	ids, err := loadState(d, statefile.SiblingsFile, siblingsName, statefile.DecodeSiblings)
	if notExist(err) {
		return nil, nil
	}
	return ids, err
}

// SetSiblings notes them, durably, if they differ from those noted. At most
// 4,000; they are sorted in place.
func (d *Dir) SetSiblings(ids []wire.UUID) error {
	if err := d.usable(); err != nil {
		return err
	}
	slices.SortFunc(ids, func(a, b wire.UUID) int { return slices.Compare(a[:], b[:]) })
	noted, err := d.Siblings()
	if err == nil && slices.Equal(noted, ids) {
		return nil
	}
	return d.settle(d.writeState(statefile.SiblingsFile, siblingsName, statefile.EncodeSiblings(ids)))
}
