package wiretest

import (
	"flag"
	"reflect"
	"slices"
	"testing"

	"github.com/teralog/teralog/wire"
)

var update = flag.Bool("update", false, "write the frozen samples of messages that have none yet")

// A Suite describes the messages of one package.
type Suite struct {
	Peer                    bool   // the package is peer, not wire
	Dir                     string // the path of testdata/wire
	NewRequest, NewResponse func(wire.API) wire.Message

	// Samples has the request and then the response of some APIs, in version 0. The suite derives the others.
	Samples []wire.Message
	// Listed has those of the APIs whose bytes are frozen in brokerapi.txt instead, in their latest version.
	Listed []wire.Message

	Allocated func(limit uint64, f func()) uint64 // testenv.AllocatedEachTime
}

// Run checks the frozen layouts, and that decoders refuse damaged bodies.
func (s Suite) Run(t *testing.T) {
	t.Run("EveryMessageHasASample", s.everyMessageHasASample)
	t.Run("Bodies", s.frozenBodies)
	t.Run("Versions", s.frozenVersions)
	t.Run("Listed", s.frozenListed)
	t.Run("EveryVersionDecodes", s.everyVersionDecodes)
	t.Run("Damaged", s.damaged)
}

// apis returns the package's APIs, except those of Listed.
func (s Suite) apis() []wire.APIRange {
	return slices.DeleteFunc(wire.APIs(), func(r wire.APIRange) bool { return r.API.IsPeer() != s.Peer || hasAPI(s.Listed, r.API) })
}

func hasAPI(messages []wire.Message, api wire.API) bool {
	return slices.ContainsFunc(messages, func(m wire.Message) bool { return m.API() == api })
}

// samples returns a filled sample of each message of apis, every array with elements.
func (s Suite) samples(t testing.TB) []wire.Message {
	all := slices.Clone(s.Samples)
	for _, r := range s.apis() {
		if !hasAPI(all, r.API) {
			all = append(all, derivedSample(t, s.NewRequest(r.API)), derivedSample(t, s.NewResponse(r.API)))
		}
	}
	slices.SortStableFunc(all, func(a, b wire.Message) int { return int(a.API()) - int(b.API()) })
	return all
}

// derivedSample fills the fields of version 0, for an API without hand-written samples.
func derivedSample(t testing.TB, m wire.Message) wire.Message {
	if err := wire.DecodeBody(new(wire.Reader), m, 0, filledMessage(m, 0).AppendTo(nil, 0)); err != nil {
		t.Fatal(err)
	}
	return m
}

func nameOf(m wire.Message) string { return reflect.TypeOf(m).Elem().Name() }

func blank(m wire.Message) wire.Message {
	return reflect.New(reflect.TypeOf(m).Elem()).Interface().(wire.Message)
}

// everyMessageHasASample checks that the table of APIs and the samples name the same types.
func (s Suite) everyMessageHasASample(t *testing.T) {
	var samples, table []string
	for _, m := range slices.Concat(s.samples(t), s.Listed) {
		samples = append(samples, nameOf(m))
	}
	for _, r := range wire.APIs() {
		if r.API.IsPeer() != s.Peer {
			continue
		}
		for _, m := range []wire.Message{s.NewRequest(r.API), s.NewResponse(r.API)} {
			if m.API() != r.API {
				t.Errorf("%s stands in the row of %s", nameOf(m), r.API)
			}
			table = append(table, nameOf(m))
		}
	}
	slices.Sort(samples)
	slices.Sort(table)
	if !slices.Equal(samples, table) {
		t.Errorf("samples %v\n  table %v", samples, table)
	}
}
