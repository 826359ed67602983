package objstore

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/teralog/teralog/mem"
)

// ErrFenced says that a later owner has claimed the objects.
var ErrFenced = errors.New("a recovered or restored cluster has taken over these objects")

// A Fence keeps a former owner from changing a set of objects. An owner calls Claim before
// it reads or writes any. It calls Check after it has chosen what to delete, and before it
// does. So it never deletes what a later owner has written.
type Fence struct {
	Store  Store
	Key    KeyID  // encrypts the claim; only its name counts, so it holds without the key
	Prefix string // of the claims, which may lie among other objects
	// Owners are ordered by Generation, then by Turn. The first, with zeros, stores no claim.
	Generation, Turn int64
}

const fenceSuffix = ".fence"

func (f Fence) key() string {
	return fmt.Sprintf("%s%020d-%020d%s", f.Prefix, f.Generation, f.Turn, fenceSuffix)
}

// Claim shuts out the earlier owners, or fails like Check.
func (f Fence) Claim(ctx context.Context) error {
	claimed, err := f.scan(ctx)
	if err != nil || claimed || f.Generation == 0 && f.Turn == 0 {
		return err
	}
	return f.Store.Put(ctx, f.Key.Name(f.key()), strings.NewReader("Earlier owners of these objects must not change them.\n"))
}

// Check returns an error that wraps ErrFenced if there is a later owner.
func (f Fence) Check(ctx context.Context) error {
	_, err := f.scan(ctx)
	return err
}

func (f Fence) scan(ctx context.Context) (claimed bool, _ error) {
	own := f.key()
	for o, err := range f.Store.List(ctx, f.Prefix) {
		if err != nil {
			return false, err
		}
		name, _ := SplitName(o.Key)
		if strings.HasSuffix(name, fenceSuffix) && name > own && !mem.Mutant("store not fenced") {
			return false, fmt.Errorf("%w; see %s", ErrFenced, o.Key)
		}
		claimed = claimed || name == own
	}
	return claimed, nil
}
