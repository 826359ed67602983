package cut

import (
	"cmp"
	"errors"
	"slices"

	"github.com/teralog/teralog/wire"
)

// maxHave is how many hashes fit a request beside its topics. No cut within MaxBytes has more parts.
const maxHave = 128 << 10

var errResponse = errors.New("the source's response does not fit the previous cut")

// An Ask sends a request to the source, and decodes the response. Until it fails, it should use the same broker.
type Ask func(action uint8, body, result any) (data [][]byte, err error)

// A Follower assembles one mirror's successive cuts. The zero value has none. It is not safe for concurrent use.
type Follower struct {
	Parts []*Part // of the latest cut
	Same  bool    // they are those of the cut before

	session wire.UUID
	current bool // the broker is expected to know session
}

// NeedsSession reports whether another broker would have to send unchanged parts.
func (f *Follower) NeedsSession() bool { return len(f.Parts) > maxHave }

// HasSession reports whether the source kept one for the latest cut. Only such a source serves Watch.
func (f *Follower) HasSession() bool { return f.session != wire.UUID{} }

// Redirected says that the next request may reach another broker.
func (f *Follower) Redirected() { f.current = false }

// Take asks for the next cut. After an error, Parts is as it was.
func (f *Follower) Take(ask Ask, req Request) (resp Response, err error) {
	req.Since = f.session
	if !f.current || !req.Paged {
		for _, p := range f.Parts[:min(len(f.Parts), maxHave)] {
			req.Have = append(req.Have, p.Hash[:]...)
		}
	}
	changed, err := ask(Take, req, &resp)
	if err != nil {
		return resp, err
	}
	f.current = false
	parts, err := f.kept(resp)
	if err != nil {
		return resp, err
	}
	for len(changed) < resp.Changed {
		more, err := ask(readMore, resp.Session, nil)
		if err != nil || len(more) == 0 || sizeOf(changed) > maxPagedBytes {
			return resp, cmp.Or(err, errResponse)
		}
		changed = append(changed, more...)
	}
	for _, encoded := range changed {
		p, err := ParsePart(slices.Clone(encoded)) // it may outlast the rest of the response
		if err != nil {
			return resp, err
		}
		parts = append(parts, p)
	}
	same := len(changed) == 0 && len(parts) == len(f.Parts)
	*f = Follower{Parts: parts, Same: same, session: resp.Session, current: resp.Session != wire.UUID{}}
	return resp, nil
}

func (f *Follower) kept(resp Response) ([]*Part, error) {
	n := max(resp.Compared, len(resp.Kept))
	if n > len(f.Parts) {
		return nil, errResponse
	}
	parts := slices.Clone(f.Parts[:n])
	for i, kept := range resp.Kept {
		if kept != 1 {
			parts[i] = nil
		}
	}
	for r := wire.NewReader(resp.Dropped); r.Left() > 0; {
		i := r.Varint()
		if r.Err() != nil || i < 0 || i >= int64(n) {
			return nil, errResponse
		}
		parts[i] = nil
	}
	return slices.DeleteFunc(parts, func(p *Part) bool { return p == nil }), nil
}

// Check returns a time of the source, after the call, at which that was still as in the latest cut; 0 if it cannot tell.
func (f *Follower) Check(ask Ask) (at int64, err error) {
	if f.current {
		_, err = ask(check, f.session, &at)
	}
	return at, err
}
