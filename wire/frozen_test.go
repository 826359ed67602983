package wire_test

import (
	"testing"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/internal/wiretest"
)

func suite(t testing.TB) wiretest.Suite {
	return wiretest.Suite{
		Dir: "../testdata/wire", NewRequest: wire.API.NewRequest, NewResponse: wire.API.NewResponse,
		Samples: wire.Samples(t), Listed: wire.ListedSamples(), Allocated: testenv.AllocatedEachTime,
	}
}

func TestFrozen(t *testing.T) { suite(t).Run(t) }

func FuzzMessage(f *testing.F) { suite(f).Fuzz(f) }

func FuzzListedMessage(f *testing.F) { suite(f).FuzzListed(f) }
