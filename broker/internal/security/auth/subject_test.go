package auth

import (
	"crypto/x509"
	"encoding/hex"
	"testing"
)

// The names are what X500Principal.getName of OpenJDK 17 returns. An empty one is a refused login.
func TestSubjectIsSpeltAsKafkaDoes(t *testing.T) {
	for _, c := range []struct{ name, want, der string }{
		{"usual order", `CN=shop,OU=a,OU=b,O=Acme,L=X,ST=Y,C=DE`,
			"305b310b3009060355040613024445310a30080603550408130159310a30080603550407130158310d300b060355040a" +
				"130441636d65310a3008060355040b130162310a3008060355040b130161310d300b0603550403130473686f70"},
		{"reversed order", `C=DE,CN=shop`,
			"301c310d300b0603550403130473686f70310b3009060355040613024445"},
		{"several values in one name", `CN=shop+UID=u,STREET=s,DC=org`,
			"304131133011060a0992268993f22c64011916036f7267310a30080603550409130173311e300b060355040313047368" +
				"6f70300f060a0992268993f22c640101130175"},
		{"types without a keyword", `1.2.840.113549.1.9.1=#16056140622e63,2.5.4.5=#130137,CN=x`,
			"302e310a30080603550403130178310a300806035504051301373114301206092a864886f70d01090116056140622e63"},
		{"special characters", `CN=a\,\=\+\<\>\#\;\"\\`,
			"30153113301106035504030c0a612c3d2b3c3e233b225c"},
		{"outer spaces", `CN=\ \ a b\ \ ,O=x`,
			"301e310a3008060355040a1301783110300e0603550403130720206120622020"},
		{"BMPString, in which Java 17 shows zero bytes", ``,
			"300f310d300b06035504031e0400610062"},
		{"T61String", `CN=ab`,
			"300d310b3009060355040314026162"},
		{"NumericString", `CN=#12023132`,
			"300d310b3009060355040312023132"},
		{"empty", "", "3000"},
		{"truncated", "", "300d310b"},
	} {
		der, _ := hex.DecodeString(c.der)
		got, err := certificatePrincipal(&x509.Certificate{RawSubject: der}, "subject")
		if got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%s: got %q, %v; want %q", c.name, got, err, c.want)
		}
	}
}
