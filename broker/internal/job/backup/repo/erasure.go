package repo

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/wire"
)

// Unfinished is the Through of an erasure whose records any later backup may still get. It sorts after every id.
const Unfinished = "open"

const maxErasureBytes = 64 << 20

// An Erasure names the object that holds the positions of one erasure.
type Erasure struct {
	Series  string // of the backups that it concerns
	ID      string
	Writer  string // the series of the cluster that stored it; a restored cluster writes beside its source
	Through string // the highest id of a backup that may hold the records
	Key     objstore.KeyID
	size    int64
}

// Name returns that of the object.
func (e Erasure) Name() string {
	return e.Key.Name(fmt.Sprintf("erasures/%s/%s-%s-%s", e.Series, e.ID, e.Writer, e.Through))
}

// Concerns reports whether a backup of its series may hold the records.
func (e Erasure) Concerns(backup string) bool { return backup <= e.Through }

var erasureKey = regexp.MustCompile(`^erasures/[0-9a-f]{12}/(\d{8}-\d{6}-[a-z0-9]{6})-([0-9a-f]{12})-(.+)$`)

// Erasures lists those of a series. An unfinished one is outdated if its writer has stored the finished one too.
func (r Repo) Erasures(series string) (current, outdated []Erasure, _ error) {
	var all []Erasure
	finished := map[[2]string]bool{}
	for o, err := range r.Store.List(r.Context, "erasures/"+series+"/") {
		if err != nil {
			return nil, nil, err
		}
		plain, key := objstore.SplitName(o.Key)
		m := erasureKey.FindStringSubmatch(plain)
		if m == nil || m[3] != Unfinished && !ValidID(m[3]) {
			continue
		}
		all = append(all, Erasure{Series: series, ID: m[1], Writer: m[2], Through: m[3], Key: key, size: o.Size})
		if m[3] != Unfinished {
			finished[[2]string{m[1], m[2]}] = true
		}
	}
	for _, e := range all {
		if e.Through == Unfinished && finished[[2]string{e.ID, e.Writer}] {
			outdated = append(outdated, e)
		} else {
			current = append(current, e)
		}
	}
	return current, outdated, nil
}

// PutErasure stores or replaces an erasure.
//
//	| content, as JSON | its checksum u32 |
func (r Repo) PutErasure(e Erasure, content any) error {
	body, err := json.Marshal(content)
	if err != nil {
		return err
	}
	return r.Store.Put(r.Context, e.Name(), bytes.NewBuffer(wire.Append32(body, Checksum(body))))
}

// ReadErasure decodes a listed erasure into content.
func (r Repo) ReadErasure(e Erasure, content any) error {
	if e.size <= 4 || e.size > maxErasureBytes {
		return damaged(e.Name(), fmt.Errorf("it has %d bytes", e.size))
	}
	data := make([]byte, e.size)
	if err := r.get(e.Name(), 0, data); err != nil {
		return err
	}
	body := data[:len(data)-4]
	if Checksum(body) != wire.NewReader(data[len(body):]).U32() {
		return damaged(e.Name(), errors.New("its checksum is wrong"))
	}
	if err := json.Unmarshal(body, content); err != nil {
		return damaged(e.Name(), err)
	}
	return nil
}
