package coord

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestIndexHeaders(t *testing.T) {
	const refused = "refused"
	long := strings.Repeat("n", 200)
	for given, want := range map[string]string{
		"none": "", "traceId": "traceId", " b, a ,b\r": "a,b", "订单,x y": "x y,订单", long: long,
		"": refused, "a,,b": refused, "a,none": refused, "\ufeffa": refused, "a\nb": refused, "\xff": refused,
		"1,2,3,4,5,6,7,8,9": refused, long + long + long: refused,
	} {
		c, _, err := parseSettings([]wire.Setting{{Key: keyIndexHeaders, Value: given}})
		got := c.KeyIndex().Headers
		if wire.CodeOf(err) == wire.CodeInvalidSetting {
			got = refused
		}
		if got != want {
			t.Errorf("%.40q: got %q, %v; want %q", given, got, err, want)
		}
	}
}
