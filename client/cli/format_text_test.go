package cli

import "testing"

func TestAppendReadable(t *testing.T) {
	f := func(value, want string) {
		t.Helper()
		if got := string(appendReadable([]byte("k\t"), []byte(value))); got != "k\t"+want {
			t.Errorf("%q is shown as %s, want %s", value, got, want)
		}
	}
	f(`{"a": "é\n<", "n": 12345678901234567890}`, `{"a": "é\n<", "n": 12345678901234567890}`)
	f("\n[\r\n\t\"a b\"\n]\n", `["a b"]`)
	f("[\"\u202e\u2066\u009b\x7f\u2028\U000e0041\"]", `["\u202e\u2066\u009b\u007f\u2028\udb40\udc41"]`)
	f("[\"\x1b[2J\"]", `"[\"\x1b[2J\"]"`) // not JSON
	f("[\"\x9b\"]", `"[\"\x9b\"]"`)       // not UTF-8
	f(`{"a":`, `"{\"a\":"`)
	f(`"a\n"`, `"\"a\\n\""`)
	f("", "(empty)")
}
