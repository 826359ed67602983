package coord

import (
	"math/rand/v2"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// Preview returns the image that would follow from a command about topics or tables, or
// the error that the controller would give. It changes nothing. The ids and placement of
// new topics are only examples, and free space is not considered.
func (i *Image) Preview(cmd Command, now mem.Now) (*Image, error) {
	if c, ok := cmd.(AlterTopic); ok && c.Request == (wire.UUID{}) { // or it would count as a mirror's own
		copy(c.Request[:], "preview")
		cmd = c
	}
	ids := rand.NewPCG(uint64(i.version), 0)
	p := proposal{image: i}
	_, err := p.apply(env{now: now, node: wire.NoNode, newTopicID: func() wire.TopicID { return wire.TopicID(ids.Uint64()) }}, cmd)
	switch {
	case err != nil:
		return nil, err
	case p.draft == nil:
		return i, nil
	}
	return &p.draft.Image, nil
}
