package broker

import (
	"cmp"
	"slices"
)

// protections names the settings that guard access and audit, for a standby to compare with its own.
// Clusters of different versions compare the texts, so those must stay as they are.
func (c *Config) protections() (all []string) {
	plainTenant := slices.ContainsFunc(c.Tenants, func(t Tenant) bool { return !t.TLS })
	for text, applies := range map[string]bool{
		"only TLS listeners for clients": c.Listen == "" && (c.KafkaListen == "" || c.KafkaTLS) && !plainTenant,
		"tls-client-ca":                  c.TLSClientCA != "",
		"auth = cert":                    c.Auth == "cert",
		"peer-ca":                        c.PeerCA != "",
		"http-tls":                       c.HTTPTLS,
		"http-records = off":             c.HTTPRecords == "off",
		"http-records other than on":     c.HTTPRecords != "on",
		"http-actions = off":             c.HTTPActions == "off",
		"store-key-file":                 c.StoreKeyFile != "",
		"store-refuse-plain":             c.StoreRefusePlain,

		"kafka-listen, without which Kafka clients cannot move": c.KafkaListen != "",

		// With another claim, a denial of a user or a role would not bind.
		"oidc-user-claim = " + cmp.Or(c.OIDCUserClaim, "sub"): c.OIDCIssuer != "",
		"oidc-roles-claim = " + c.OIDCRolesClaim:              c.OIDCIssuer != "" && c.OIDCRolesClaim != "",

		"oidc-service-user-claim = " + cmp.Or(c.OIDCServiceUserClaim, "sub"): c.OIDCServiceIssuer != "",
		"oidc-service-roles-claim = " + c.OIDCServiceRolesClaim:              c.OIDCServiceIssuer != "" && c.OIDCServiceRolesClaim != "",
	} {
		if applies {
			all = append(all, text)
		}
	}
	slices.Sort(all)
	return all
}
