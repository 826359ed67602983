package protobuf

import (
	"math"
	"math/big"
	"strings"
	"testing"
)

func TestBuiltins(t *testing.T) {
	var m *Message
	f := func(data, want string) {
		t.Helper()
		wantJSON(t, m, data, want)
	}

	m = builtin(t, "google.protobuf.Timestamp")
	f("", `"1970-01-01T00:00:00Z"`)
	f(num(1, -62135596800)+num(2, 5e8), `"0001-01-01T00:00:00.500Z"`)
	f(num(1, 253402300799)+num(2, 1), `"9999-12-31T23:59:59.000000001Z"`)
	f(num(1, 253402300800), `{"seconds":"253402300800"}`)
	f(num(2, -1), `{"nanos":-1}`)

	m = builtin(t, "google.protobuf.Duration")
	f("", `"0s"`)
	f(num(2, -1000), `"-0.000001s"`)
	f(num(1, 1)+num(2, -1), `{"seconds":"1","nanos":-1}`)
	f(num(1, math.MinInt64), `{"seconds":"-9223372036854775808"}`)

	m = builtin(t, "google.protobuf.Int64Value")
	f("", `"0"`)
	m = builtin(t, "google.protobuf.StringValue")
	f(str(1, "a"), `"a"`)
	m = builtin(t, "google.protobuf.Empty")
	f(num(1, 1), `{}`)

	m = builtin(t, "google.protobuf.Value")
	f("", `null`)
	f(num(4, 1)+num(1, 0), `null`)
	f(str(5, ""), `{}`)
	f(str(6, ""), `[]`)
	f(str(5, str(1, str(1, "k")+str(2, str(6, str(1, double(2, 0))+str(1, str(3, ""))+str(1, num(4, 0)))))), `{"k":[0,"",false]}`)

	m = builtin(t, "google.protobuf.FieldMask")
	f("", `""`)
	f(str(1, "item_count")+str(1, "a.b"), `"itemCount,a.b"`)
	f(str(1, "a_1"), `{"paths":["a_1"]}`)

	m = firstMessage(t, orderFile)
	f(str(13, ""), `{"any":{}}`)
	f(str(13, str(2, num(1, 1))+str(1, "x/shop.Order")), `{"any":{"@type":"x/shop.Order","itemCount":1}}`)
	f(str(13, str(1, "x/google.protobuf.Duration")), `{"any":{"@type":"x/google.protobuf.Duration","value":"0s"}}`)
	f(str(13, str(1, "x/Lost")+str(2, "abc")), `{"any":{"@type":"x/Lost","value":"YWJj"}}`)

	m = builtin(t, "google.type.Date")
	f(num(1, 2026)+num(2, 1)+num(3, 31), `"2026-01-31"`)
	f(num(1, 2026)+num(2, 2)+num(3, 29), `{"year":2026,"month":2,"day":29}`)
	f(num(1, 2026)+num(2, 2), `{"year":2026,"month":2}`)
	f(num(2, 2)+num(3, 1), `{"month":2,"day":1}`)

	m = builtin(t, "google.type.TimeOfDay")
	f(num(1, 10), `"10:00:00"`)
	f(num(2, 1)+num(3, 2)+num(4, 3000), `"00:01:02.000003"`)
	f(num(1, 24), `{"hours":24}`)

	m = builtin(t, "google.type.Money")
	f(str(1, "EUR")+num(2, 3)+num(3, 4), `{"currencyCode":"EUR","units":"3","nanos":4}`)
	m = builtin(t, "google.type.LatLng")
	f(double(1, 1.5)+double(2, -2), `{"latitude":1.5,"longitude":-2}`)

	m = builtin(t, "confluent.type.Decimal")
	f(str(1, "\xfb\x32")+num(2, 4)+num(3, 2), `"-12.30"`)
	f(str(1, "\x00\x80")+num(3, 4), `"0.0128"`)
	f(str(1, "\x80")+num(3, -2), `"-12800"`)
	f(str(1, "\x00")+num(3, -2), `"0"`)
	f(num(3, 2), `"0.00"`)

	m = builtin(t, "google.type.Decimal")
	f(str(1, "-12.30"), `"-12.30"`)
	f(str(1, "2.5e8"), `"2.5e8"`)
	f(str(1, "many"), `{"value":"many"}`)
	f("", `{}`)
}

func TestDecimalLimits(t *testing.T) {
	const digitLimit, scaleLimit = "limit of 1000 digits", "limits of -1000 to 1000"
	nines, zeros := strings.Repeat("9", 1000), strings.Repeat("0", 1000)
	unscaled := func(digits string) string {
		n, _ := new(big.Int).SetString(digits, 10)
		return str(1, "\x00"+string(n.Bytes()))
	}

	m := builtin(t, "confluent.type.Decimal")
	wantJSON(t, m, unscaled(nines)+num(3, 1000), `"0.`+nines+`"`)
	wantJSON(t, m, unscaled("1")+num(3, -1000), `"1`+zeros+`"`)
	wantError(t, m, unscaled("1"+zeros), digitLimit)
	wantError(t, m, str(1, strings.Repeat("\x80", 1<<20)), digitLimit)
	wantError(t, m, num(3, 1001), scaleLimit)
	wantError(t, m, num(3, math.MinInt32), scaleLimit)

	m = builtin(t, "google.type.Decimal")
	wantJSON(t, m, str(1, nines), `"`+nines+`"`)
	wantError(t, m, str(1, nines+"9"), digitLimit)
	wantError(t, m, str(1, nines+nines+nines), digitLimit)
	wantError(t, m, str(1, "1e1001"), scaleLimit)
	wantError(t, m, str(1, "1e-99999999999999999999"), scaleLimit)
}
