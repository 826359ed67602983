package broker

import (
	"cmp"
	"slices"
)

// protections names the settings that guard access and audit, for a standby to compare with its own.
// Clusters of different versions compare the texts, so those must stay as they are.
func (c *Config) protections() (all []string) {
	plainTenant := slices.ContainsFunc(c.Tenants, func(t Tenant) bool { return !t.TLS })
	plainKafka := slices.ContainsFunc(c.kafkaListeners(), func(l KafkaListener) bool { return !l.TLS })
	usersReadRecords := c.requiresLogin() && cmp.Or(c.HTTPRecords, "logins") == "logins" // which is the same as on
	for text, applies := range map[string]bool{
		"only TLS listeners for clients": c.Listen == "" && !plainKafka && !plainTenant,
		"tls-client-ca":                  c.TLSClientCA != "",
		"auth = cert":                    c.Auth == "cert",
		"peer-ca":                        c.PeerCA != "",
		"http-tls":                       c.HTTPTLS,
		"http-records = off":             c.HTTPRecords == "off",
		"http-records other than on":     c.HTTPRecords != "on" && !usersReadRecords,
		"http-actions = off":             c.HTTPActions == "off",
		"store-key-file":                 c.StoreKeyFile != "",
		"store-refuse-plain":             c.StoreRefusePlain,

		"kafka-listen, without which Kafka clients cannot move": len(c.kafkaListeners()) > 0,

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
