import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.math.BigDecimal;
import java.net.URI;
import java.net.URLEncoder;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.Deque;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Scanner;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.regex.Pattern;

/**
 * A small VikDB client for Java 17 or later. Several threads may share it. Copy the class without
 * {@code main} into your program, or run {@code java VikDB.java}: each press of Enter adds 1 to
 * demo/counter.
 */
public final class VikDB {
  /** How long one attempt may take, because a frozen node never responds. */
  private static final int ATTEMPT_SECONDS = 3;

  /** How long a request is retried. */
  private static final int RETRY_SECONDS = 30;

  /** How long a node waits for a folder to change. */
  private static final int POLL_SECONDS = 10;

  /** A node would ignore any other header, such as a misspelt condition, and write in any case. */
  private static final List<String> WRITE_HEADERS =
      List.of("If-Match", "If-None-Match", "Idempotency-Key");

  /** A proxy that compresses turns "7" into W/"7" or "7-gzip", which no write matches. */
  private static final Pattern ETAG = Pattern.compile("(?:W/)?\"(\\d+)(?:[-;][a-z]+)?\"");

  private static final Pattern NUMBER = Pattern.compile("\"number\":(-?\\d+)");

  /** A key's value, and its version for a condition. */
  public record Entry(String value, String etag) {}

  /** The cluster remembers only the last write of each slot. */
  private record Slot(String id, long number) {}

  private final SecureRandom random = new SecureRandom();

  /** The slots that no write is using. */
  private final Deque<Slot> slots = new ConcurrentLinkedDeque<>();

  private final HttpClient http =
      HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
  private final List<String> endpoints;
  private final String token;

  /** Grows with each failure, and chooses the endpoint. */
  private final AtomicLong route = new AtomicLong();

  /** The token is empty if the cluster needs none. */
  public VikDB(List<String> endpoints, String token) {
    this.endpoints = endpoints.stream().map(url -> url.strip().replaceFirst("/$", "")).toList();
    this.token = token;
  }

  /** Returns nothing if the key is missing. */
  public Optional<Entry> get(String key) throws IOException, InterruptedException {
    var response = send("GET", encode(key), Map.of(), "", 0, 404);
    if (response.statusCode() == 404) {
      // A wrong URL gets 404 too.
      if (response.body().contains("\"key_not_found\"")) {
        return Optional.empty();
      }
      throw new IOException("GET " + key + ": 404 " + response.body().strip());
    }
    var etag =
        originalETag(response)
            .orElseThrow(() -> new IOException("a proxy has dropped or replaced the ETag"));
    return Optional.of(new Entry(response.body(), etag));
  }

  /** Returns false if the condition, such as {@code Map.of("If-Match", etag)}, does not hold. */
  public boolean put(String key, String value, Map<String, String> condition)
      throws IOException, InterruptedException {
    return write("PUT", encode(key), value, condition);
  }

  /** Stores a key that is deleted after {@code ttl}. */
  public boolean put(String key, String value, Map<String, String> condition, Duration ttl)
      throws IOException, InterruptedException {
    return write("PUT", encode(key) + "?" + ttlParameter(ttl), value, condition);
  }

  /** Deleting a missing key succeeds. Returns false if the condition does not hold. */
  public boolean delete(String key, Map<String, String> condition)
      throws IOException, InterruptedException {
    return write("DELETE", encode(key), "", condition);
  }

  /** Adds to a counter, and returns the sum. A missing key counts as 0. */
  public long increment(String key, long by) throws IOException, InterruptedException {
    return count(encode(key) + "?increment=" + by);
  }

  /** The TTL applies only if this creates the counter. */
  public long increment(String key, long by, Duration ttl)
      throws IOException, InterruptedException {
    return count(encode(key) + "?increment=" + by + "&" + ttlParameter(ttl));
  }

  private long count(String path) throws IOException, InterruptedException {
    var number = NUMBER.matcher(sendOnce("POST", path, Map.of(), "", 200).body());
    if (!number.find()) {
      throw new IOException("the response to an increment is not VikDB's");
    }
    return Long.parseLong(number.group(1));
  }

  private boolean write(String method, String path, String value, Map<String, String> condition)
      throws IOException, InterruptedException {
    return sendOnce(method, path, condition, value, 412).statusCode() == 200;
  }

  /** All attempts have the same idempotency key, so the cluster applies only one of them. */
  private HttpResponse<String> sendOnce(
      String method, String path, Map<String, String> condition, String body, int expected)
      throws IOException, InterruptedException {
    if (!WRITE_HEADERS.containsAll(condition.keySet())) {
      throw new IllegalArgumentException("the condition may have only " + WRITE_HEADERS);
    }
    var last = slots.poll();
    var slot = last == null ? new Slot(randomHex(16), 1) : new Slot(last.id(), last.number() + 1);
    var headers = new HashMap<>(condition);
    var key = "slot." + slot.id() + "." + slot.number() + "." + randomHex(8);
    headers.putIfAbsent("Idempotency-Key", key);
    var response = send(method, path, headers, body, 0, expected);
    // After an error the slot is dropped, because a clone of this process may be using it.
    slots.push(slot);
    return response;
  }

  private String randomHex(int count) {
    var bytes = new byte[count];
    random.nextBytes(bytes);
    return HexFormat.of().formatHex(bytes);
  }

  private static String ttlParameter(Duration ttl) {
    return "ttl=" + BigDecimal.valueOf(ttl.toMillis(), 3).toPlainString();
  }

  /**
   * Replaces a value with the result of {@code change}, and starts over after a conflict. Keeps the
   * key's TTL.
   */
  public String update(String key, Function<Optional<String>, String> change)
      throws IOException, InterruptedException {
    while (true) {
      var entry = get(key);
      var value = change.apply(entry.map(Entry::value));
      var condition = entry.map(old -> Map.of("If-Match", old.etag()));
      var path = encode(key) + "?keep_ttl=true";
      if (write("PUT", path, value, condition.orElse(Map.of("If-None-Match", "*")))) {
        return value;
      }
    }
  }

  /**
   * Calls {@code onChange} with a JSON object of all keys and values in a folder such as {@code
   * config/}, now and after each change, until the thread is interrupted. Repeats a call that
   * throws an exception.
   */
  public void follow(String folder, Consumer<String> onChange) throws InterruptedException {
    var path = encode(folder.replaceFirst("/$", "")) + "/?wait=" + POLL_SECONDS;
    Map<String, String> condition = Map.of();
    while (true) {
      try {
        var response = send("GET", path, condition, "", POLL_SECONDS, 304);
        if (response.statusCode() == 200) {
          // If the call fails, it may have applied part of the state, so any state must be
          // delivered again.
          condition = Map.of();
          onChange.accept(response.body().strip());
        }
        var etag = originalETag(response);
        if (etag.isPresent()) {
          condition = Map.of("If-None-Match", etag.get());
          continue;
        }
      } catch (IOException | RuntimeException error) {
        error.printStackTrace();
      }
      // Without an ETag, or after an error, the next request would return at once.
      Thread.sleep(1000);
    }
  }

  /** Tries one node after another, until one responds with 200 or the status {@code expected}. */
  private HttpResponse<String> send(
      String method,
      String path,
      Map<String, String> headers,
      String body,
      int waitSeconds,
      int expected)
      throws IOException, InterruptedException {
    // This clock counts a suspend, after which the cluster may have forgotten the idempotency key.
    long deadline = System.currentTimeMillis() + TimeUnit.SECONDS.toMillis(RETRY_SECONDS);
    while (true) {
      long current = route.get();
      var url = URI.create(endpoints.get((int) (current % endpoints.size())) + "/raw/" + path);
      var request = HttpRequest.newBuilder(url).header("Vik-Route", Long.toString(current));
      request.method(method, HttpRequest.BodyPublishers.ofString(body));
      request.header("Accept-Encoding", "identity");
      headers.forEach(request::header);
      if (!token.isEmpty()) {
        request.header("Authorization", "Bearer " + token);
      }
      // A request's own timeout would not cover the body of the response.
      var attempt = http.sendAsync(request.build(), HttpResponse.BodyHandlers.ofString());
      String failure;
      long pauseMillis = 100;
      try {
        var response = attempt.get(ATTEMPT_SECONDS + waitSeconds, TimeUnit.SECONDS);
        int status = response.statusCode();
        if (status == 200 || status == expected) {
          var coding = response.headers().firstValue("Content-Encoding").orElse("identity");
          if (!coding.equalsIgnoreCase("identity")) {
            throw new IOException(method + " " + url + ": a proxy has compressed the response");
          }
          return response;
        }
        failure = method + " " + url + ": " + status + " " + response.body().strip();
        switch (status) {
          case 429 ->
              pauseMillis = 1000 * response.headers().firstValueAsLong("Retry-After").orElse(1);
          case 502, 503, 504 -> route.compareAndSet(current, current + 1);
          default -> throw new IOException(failure);
        }
      } catch (ExecutionException | TimeoutException error) {
        failure = method + " " + url + ": " + error;
        route.compareAndSet(current, current + 1);
      } finally {
        attempt.cancel(true);
      }
      Thread.sleep(pauseMillis);
      if (System.currentTimeMillis() > deadline) {
        throw new IOException(
            "no node could serve it, but a write may have taken effect: " + failure);
      }
    }
  }

  private static String encode(String key) {
    return URLEncoder.encode(key, UTF_8).replace("+", "%20");
  }

  private static Optional<String> originalETag(HttpResponse<?> response) {
    var match = ETAG.matcher(response.headers().firstValue("ETag").orElse(""));
    return match.matches() ? Optional.of('"' + match.group(1) + '"') : Optional.empty();
  }

  private static String tokenFromEnvironment() throws IOException {
    var token = System.getenv().getOrDefault("VIKDB_TOKEN", "");
    var file = System.getenv().getOrDefault("VIKDB_TOKEN_FILE", "");
    if (file.isEmpty()) {
      return token.strip();
    }
    if (!token.isEmpty()) {
      System.err.println("VIKDB_TOKEN_FILE has no effect, because VIKDB_TOKEN is set too");
      return token.strip();
    }
    var content = Files.readString(Path.of(file)).strip();
    if (content.isEmpty()) {
      throw new IOException("the file in VIKDB_TOKEN_FILE is empty");
    }
    return content;
  }

  public static void main(String[] arguments) throws IOException, InterruptedException {
    var local = "http://localhost:8080,http://localhost:8082,http://localhost:8084";
    var endpoints = System.getenv().getOrDefault("VIKDB_ENDPOINTS", local);
    if (endpoints.isBlank()) {
      throw new IllegalArgumentException("VIKDB_ENDPOINTS is empty");
    }
    var db = new VikDB(List.of(endpoints.split(",")), tokenFromEnvironment());

    db.put("demo/java", "hello", Map.of());
    System.out.println("demo/java: " + db.get("demo/java").orElseThrow().value());

    // Unlike an executor's task, a thread prints the error that ends it.
    var follower =
        new Thread(
            () -> {
              try {
                db.follow("demo/", state -> System.out.println("folder: " + state));
              } catch (InterruptedException expected) {
                // The program is ending.
              }
            });
    follower.start();
    try (var lines = new Scanner(System.in)) {
      for (; lines.hasNextLine(); lines.nextLine()) {
        var count = db.increment("demo/counter", 1);
        System.out.println("counter: " + count);
      }
    } finally {
      follower.interrupt();
    }
  }
}
