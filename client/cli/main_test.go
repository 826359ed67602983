package cli

import (
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

func TestMain(m *testing.M) { testenv.MainWithoutLeaks(m) }
