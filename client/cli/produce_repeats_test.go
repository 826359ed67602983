package cli

import "testing"

func TestProduceNamesRepeats(t *testing.T) {
	s := newShell(t)
	s.run("topic create t -p 1 -c dedup.header=id", "")
	s.prints("produce t -H id=1", "paid\n", "t/0@0\n")
	s.prints("produce t -H id=1", "paid\nshipped\n", "t/0@1\trepeat\nt/0@2\n")
	s.prints("produce t -H id=1 -o jsonl", "paid\n", `{"line":1,"topic":"t","partition":0,"offset":3,"repeat":true}`+"\n")
	s.prints("consume t --until-end -o raw", "", "paid\nshipped\n")
}
