package native

import (
	"hash/crc32"
	"slices"

	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// keptListings is for a client whose consumers have different patterns.
const keptListings = 16

// listings holds the digests of the last lists of names that a connection got. It is immutable.
type listings struct {
	visibility ops.Visibility
	digests    []listingDigest
}

type listingDigest struct {
	containing string
	digest     uint64
}

// listNames serves a request with All and NamesOnly. Repeating it costs nothing per topic
// until topics or rights change.
func (s *Server) listNames(c *rpc.Call, image *coord.Image, req *wire.MetadataRequest) (*wire.MetadataResponse, error) {
	who, conn := s.caller(c), s.session(c)
	resp := s.listNodes(c, image)
	next := listings{visibility: s.VisibilityFor(who, image)}
	if last := conn.listings.Load(); last != nil && last.visibility.Equal(next.visibility) {
		next.digests = last.digests
	}
	for _, l := range next.digests {
		if l.containing == req.Containing && slices.Contains(req.Known, l.digest) {
			resp.Digest = l.digest
			return resp, ops.Withhold(who, image, req, resp)
		}
	}

	s.addTopics(resp, image, req)
	err := ops.Withhold(who, image, req, resp) // first, so that the digest tells nothing of hidden topics
	d := digest(1)
	for _, t := range resp.Topics {
		d = d.add(uint64(t.ID)).add(uint64(crc32.ChecksumIEEE([]byte(t.Name))))
	}
	resp.Digest = uint64(d)
	if slices.Contains(req.Known, resp.Digest) {
		resp.Topics = nil
	}
	if err == nil && len(req.Containing) <= wire.MaxName {
		next.digests = append([]listingDigest{{req.Containing, resp.Digest}}, next.digests[:min(len(next.digests), keptListings-1)]...)
		conn.listings.Store(&next)
	}
	return resp, err
}
