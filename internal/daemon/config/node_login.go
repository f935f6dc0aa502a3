package config

import (
	"cmp"

	"github.com/nats-io/jwt/v2"

	"github.com/coordd/coordd/internal/natsserver/access"
)

// CheckNodeLogin returns an error if the embedded NATS server would reject the node_credentials of
// the users file. LoadAccess accepts such a file, so that a reload can revoke those credentials.
func (c *Config) CheckNodeLogin() error {
	if !c.hasOperator {
		return nil
	}
	a, err := c.LoadAccess()
	if err != nil || a.Operator == nil {
		return err
	}
	text, readErr := access.ReadSecret(a.NodeCredentials)
	token, tokenErr := jwt.ParseDecoratedJWT(text)
	key, keyErr := jwt.ParseDecoratedNKey(text)
	user, userErr := jwt.DecodeUserClaims(token)
	account, accountErr := jwt.DecodeAccountClaims(a.Accounts[a.NodeAccount])
	if err := cmp.Or(readErr, tokenErr, keyErr, userErr, accountErr); err != nil {
		return Errorf("nats-users", "node_credentials %s: %w", a.NodeCredentials, err)
	}
	defer key.Wipe()
	var results jwt.ValidationResults
	user.Validate(&results)
	account.Validate(&results)
	public, err := key.PublicKey()
	wrongKey := err != nil || public != user.Subject && !user.BearerToken
	if wrongKey || results.IsBlocking(true) || account.IsClaimRevoked(user) || !account.DidSign(user) {
		return Errorf("nats-users", "node_credentials %s: the user or its account is expired, revoked or invalid",
			a.NodeCredentials)
	}
	return nil
}
