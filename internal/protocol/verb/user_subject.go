package verb

import (
	"strings"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
)

// UserPrefix starts the user subjects: operator subjects that include the name of the sender, so
// that NATS permissions can verify the name.
const UserPrefix = "coord.as.v1."

// UserSubject converts an operator subject to a user subject. token is an encoded name, or "*".
func UserSubject(token, subject string) string {
	return UserPrefix + token + "." + strings.TrimPrefix(subject, subjects.OperatorPrefix)
}

// SplitUserSubject is the inverse of UserSubject. For any other subject, token is empty and the
// subject is unchanged.
func SplitUserSubject(subject string) (token, operatorSubject string) {
	rest, ok := strings.CutPrefix(subject, UserPrefix)
	if !ok {
		return "", subject
	}
	token, rest, _ = strings.Cut(rest, ".")
	return token, subjects.OperatorPrefix + rest
}
