package cli

import (
	"testing"

	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
)

func TestQueueFilter(t *testing.T) {
	testenv.Medium(t)
	s := newShell(t)
	s.run("topic create t", "")
	write := func(order string) {
		for _, event := range []string{"created", "paid", "refunded"} {
			s.run("produce t -K: -H type="+event, order+":"+order+" "+event+"\n")
		}
	}
	write("a")
	s.fails("group alter q -c share.filter=header.type=paid|refunded", "", exitUsage, "by commas")
	s.run("group alter q -c share.order=strict -c share.delivery.count.limit=1 -c share.filter=header.type=paid,refunded", "") // a new queue has no backlog
	s.prints("consume t -g q --until-end -o raw", "", "a paid\na refunded\n")

	write("b")
	s.fails("group alter q -c share.filter=header.type=created", "", exitUsage, "--yes")
	file := testca.Write(t, t.TempDir(), "cluster.conf", []byte("[group q]\nshare.filter = header.type=created\n"), 0o644)
	s.fails("cluster apply "+file, "", exitUsage, "--yes")
	s.run("group alter q -c share.filter=header.type=paid,refunded,shipped", "") // it skips no more
	s.outputHas("cluster export", "share.filter = header.type=paid,refunded,shipped")
	s.fails("consume t -g q -n 1 --exec false", "", exitPartly, "dead letters: 1")
	s.prints("consume t -g q --until-end", "", "") // ends once the letter is written

	// A redriven record is delivered although the filter now rules it out.
	s.run("group alter q -c share.filter=header.type=refunded --yes", "")
	s.run("dlq redrive q --yes", "")
	s.prints("consume t -g q --until-end -o raw", "", "b paid\nb refunded\n")
}
