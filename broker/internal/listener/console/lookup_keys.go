package console

import (
	"cmp"
	"errors"
	"hash/crc32"
	"time"

	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/wire"
)

// lookupKeys are the stored forms of the key that a look-up asks for: the framed ones that the schema
// registry knows of, and last the key as it is given. The look-up searches for one after another.
type lookupKeys struct {
	forms   [][]byte
	current int
	err     error // why framed forms may be missing
}

// findKeys sets l.keys. The key-topic parameter names the topic whose subject applies, as to its dead letters.
func (l *lookup) findKeys() error {
	q := l.q
	if len(l.filter.Headers) == 0 {
		l.filter.Headers = l.selector.DelegatedHeaders().Headers
	}
	if l.filter.Key == nil {
		forms, err := l.selector.Delegated(q.decoder, l.topic.Name)
		for _, form := range forms {
			l.keys.forms = append(l.keys.forms, form.Key)
		}
		return Unavailable(err)
	}
	if q.OneOf("encoding", "text", "hex", "base64") == "text" {
		topic := cmp.Or(q.Text("key-topic"), l.topic.Name)
		if err := q.Authorize(wire.ResourceTopic, topic); err != nil {
			return err
		}
		l.keys.forms, l.keys.err = q.decoder.Keys(topic, string(l.filter.Key))
	}
	if errors.Is(l.keys.err, schemaregistry.ErrNeedsScan) {
		l.selector.Filter = append(l.selector.Filter, recordfilter.Key(string(l.filter.Key)))
		l.keys, l.filter.Key = lookupKeys{}, nil
	}
	l.keys.forms = append(l.keys.forms, l.filter.Key)
	return nil
}

func (l *lookup) useKey(i int) { l.keys.current, l.filter.Key = i, l.keys.forms[i] }

// seed ties a cursor to its question and to the current form of the key.
func (l *lookup) seed() uint32 {
	seed := lookupSeed(l.q, l.topic)
	if l.keys.current < len(l.keys.forms)-1 {
		seed = crc32.Update(seed, crc32.IEEETable, l.filter.Key)
	}
	return seed
}

// begin sets the cursor, and the form of the key that the cursor is about.
func (l *lookup) begin() error {
	resume := l.q.Text("resume")
	if resume == "" {
		l.useKey(0)
		l.lookupCursor = firstLookupCursor(l.q, time.UnixMilli(l.page.Now))
		if l.keys.err != nil {
			l.page.KeysUnknown = l.keys.err.Error()
			l.gaps++
		}
		return nil
	}
	for i := range l.keys.forms {
		l.useKey(i)
		if c, ok := decodeLookupCursor(resume, l.seed()); ok {
			l.lookupCursor = c
			return nil
		}
	}
	if l.keys.err != nil { // the cursor may be about a form that another broker knows
		return &wire.Error{Code: wire.CodeBusy, Message: l.keys.err.Error(), RetryAfter: time.Second}
	}
	l.q.fail("resume must come from a response to the same parameters, and the topic must not have been recreated")
	return l.q.err
}

// eachKey calls serve for the remaining forms of the key, until the request has done its share.
func (l *lookup) eachKey(serve func(*lookup) error) error {
	for {
		err := serve(l)
		next := l.keys.current + 1
		if err != nil || l.page.Resume != "" || next == len(l.keys.forms) {
			l.page.Progress = (float64(l.keys.current) + l.page.Progress) / float64(len(l.keys.forms))
			return err
		}
		l.useKey(next)
		l.next, l.page.Complete = 0, false
	}
}
