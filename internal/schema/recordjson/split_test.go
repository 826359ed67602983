package recordjson

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestSplitter(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		for _, end := range []string{"\n", "\r\n", "\r"} {
			s := NewSplitter(strings.NewReader(strings.ReplaceAll(text, "\n", end)))
			s.maxBytes = 24
			var got []string
			for piece, err := s.Next(); err != io.EOF; piece, err = s.Next() {
				if wire.CodeOf(err) == wire.CodeTooLarge {
					piece = []byte("long")
				} else if err != nil {
					got = append(got, err.Error())
					break
				}
				got = append(got, fmt.Sprintf("%d:%s", s.Line(), strings.Join(strings.Fields(string(piece)), "")))
			}
			if got := strings.Join(got, " "); got != want || cap(s.piece) > 2*s.maxBytes {
				t.Errorf("%q with line end %q: got %s in %d bytes, want %s", text, end, got, cap(s.piece), want)
			}
		}
	}
	long := `{"v":"` + strings.Repeat(`}\",{`, 100) + `"}`

	f("{}\n\n\uFEFF{} {}\n\x1a", `1:{} 3:{} 3:{}`)
	f("[\n{\n\"v\":\n{}\n},\n{}]", `2:{"v":{}} 6:{}`)
	f("{\"v\":\n{}\n", `1:{"v": 2:{}`) // only a pretty-printed record continues with a brace
	f("{\"v\":\"a\n{}", `1:{"v":"a 2:{}`)
	f("{},\"v\":{}}\n{}", `1:{},"v":{}} 2:{}`)
	f("{}\n[{}]\n{}", `1:{} 2:[{}] 3:{}`)
	f("[{},\n", `1:{} line 1: the input ends inside a JSON array`)

	// A bad element of an array does not take the rest of its line with it.
	f(`[{},null,{},[1,{}],{},7]`, `1:{} 1:null, 1:{} 1:[1,{}], 1:{} 1:7`)
	f(`[{},"v":{}}, {}]`, `1:{},"v":{}}, 1:{}`)
	f("[{},"+long+",{}]", `1:{} 1:long 1:{}`)
	f(long+"\n"+long[1:]+"\n{}", `1:long 2:long 3:{}`)
}
