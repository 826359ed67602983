package cli

import (
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

func TestCorrectedLetterKeepsItsPlace(t *testing.T) {
	testenv.Medium(t)
	s := newShell(t)
	s.run("topic create t -p 1", "")
	s.run("produce t -K:", "o-1:paid 5 EURO\no-1:shipped\n")
	s.run("group alter q -c share.order=strict -c share.delivery.count.limit=1", "")
	s.fails("consume t -g q -n 1 --exec false", "", exitPartly, "dead letters: 1")
	s.prints("consume t -g q --until-end", "", "") // ends once the letter is written

	const redrive = "dlq redrive q --filter value~EURO "
	for command, cause := range map[string]string{"'echo no >&2; exit 3'": "exit status 3: no", "true": "printed nothing", "yes": "more than 8MiB", "'sleep 60' --exec-timeout 50ms": "timed out"} {
		if out := s.fails(redrive+"--yes --exec "+command, "", exitPartly, cause); out != "0 redriven, 1 left; 0 edited; held back: 1 whose edit has failed\n" {
			t.Errorf("%s prints %q", command, out)
		}
	}
	s.prints("consume t -g q --until-end", "", "") // the key still waits

	const fix = redrive + "--exec 'sed s/EURO/EUR/; echo' "
	s.prints(fix+"--dry-run", "", "t/0@0\to-1\n- paid 5 EURO\n+ paid 5 EUR\ndry run: 1 would be redriven, 0 left; 1 edited\n")
	s.outputHas(fix+"--dry-run -o json", `"new": "paid 5 EUR"`, `"edited": 1`)
	s.prints(fix+"--yes", "", "1 redriven, 0 left; 1 edited\n")
	s.prints("consume t -g q -n 2 --exec 'cat; echo \" $TERALOG_RECORD_EDITED\"'", "", "paid 5 EUR 1\nshipped \n")
	s.prints("consume t -g other -e -f %v,", "", "paid 5 EURO,shipped,")
}

func TestRedriveNamesTheLimit(t *testing.T) {
	s := newShell(t)
	s.run("topic create t -p 1", "")
	s.run("produce t", "a\n")
	for range 2 {
		s.fails("consume t -g g -e --exec false", "", exitPartly, "dead letters")
		s.run("dlq redrive g --yes --max-redrives 1", "")
	}
	s.outputHas("dlq redrive g --yes --max-redrives 1", "1 at the limit of redrives; raise --max-redrives above 1")
}
