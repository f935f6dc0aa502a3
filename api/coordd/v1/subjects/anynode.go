package subjects

// AnyNode goes before lock.get, lock.list and id.get to have one node answer, whether it leads or not.
const AnyNode = "any."
