"""Creates a TUN device that returns each IPv4 packet after a delay. Node's timers are too coarse for that.

Arguments: the device's name and the delay in milliseconds. Prints a line once the device exists. When stdin closes, prints
the source and destination ports that it has seen, as JSON, and exits.
"""
import collections, fcntl, json, os, select, struct, sys, time

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000

delay_seconds = float(sys.argv[2]) / 1000
device = os.open("/dev/net/tun", os.O_RDWR)
fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", sys.argv[1].encode(), IFF_TUN | IFF_NO_PI))
# By default, Linux lets a timeout expire up to 50 microseconds late.
with open("/proc/self/timerslack_ns", "w") as slack:
    slack.write("1")
print("ready", flush=True)

queue = collections.deque()
ports = set()
while True:
    timeout = max(0, queue[0][0] - time.monotonic()) if queue else None
    readable, _, _ = select.select([device] if queue else [device, sys.stdin], [], [], timeout)
    if device in readable:
        packet = os.read(device, 65536)
        queue.append((time.monotonic() + delay_seconds, packet))
        ports.add(packet[20:24])
    elif readable:
        break
    while queue and queue[0][0] <= time.monotonic():
        os.write(device, queue.popleft()[1])
print(json.dumps(["%d %d" % struct.unpack("!HH", pair) for pair in ports]))
