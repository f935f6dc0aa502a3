package io.github.coordd.api;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.UUID;
import org.junit.jupiter.api.Test;

class IdsTest extends NodeFixture {
  @Test
  void uuidsAreDistinct() throws Exception {
    List<UUID> ids = new ArrayList<>(client.ids().uuids(1000));
    ids.add(rival.ids().uuid());
    assertEquals(1001, Set.copyOf(ids).size(), "the number of distinct UUIDs");
  }

  @Test
  void clientsShareSequence() throws Exception {
    assertEquals(1, client.ids().next(name));
    assertArrayEquals(new long[] {2, 3, 4}, rival.ids().next(name, 3));
    assertEquals(5, client.ids().next(name));
  }

  @Test
  void snowflakesKeepAllBits() throws Exception {
    long[] ids = client.ids().snowflakes(name, 100);
    assertEquals(100, Arrays.stream(ids).distinct().count(), "the number of distinct IDs");
    long later = client.ids().snowflake(name);
    assertTrue(later > ids[99] && later > 1L << 53, "snowflake returned " + later + ", want more than " + ids[99]);
  }

  @Test
  void int53sFitInDouble() throws Exception {
    long[] ids = client.ids().int53s(name, 100);
    assertEquals(100, Arrays.stream(ids).distinct().count(), "the number of distinct IDs");
    long later = client.ids().int53(name);
    assertTrue(later > ids[99] && later < 1L << 53, "int53 returned " + later + ", want " + ids[99] + " to 2^53");
  }
}
