/** Two processes call `findCreateFind` at once for rows whose absence both have cached. */
const { fork } = require("node:child_process");
const { once } = require("node:events");
const { DataTypes, Sequelize } = require("sequelize");
const { untilCached } = require("./scenario.cjs");

async function main() {
  const sequelize = new Sequelize(process.env.DATABASE_URL, { logging: false });
  const Product = sequelize.define("product", { price: DataTypes.INTEGER }, { timestamps: false });
  const other = process.send ? process : fork(__filename);
  const inbox = [];
  other.on("message", (message) => inbox.push(message));
  const exchange = async (message) => {
    other.send(message);
    if (inbox.length === 0) await once(other, "message");
    return inbox.shift();
  };
  let found = 0;
  for (let id = 100; id < 140; id++) {
    await untilCached(() => Product.findOne({ where: { id } }));
    await exchange(0);
    const [product] = await Product.findCreateFind({ where: { id } });
    if (product?.id === id) found++;
  }
  found += await exchange(found);
  await sequelize.close();
  if (other === process) return;
  console.log(`found ${found} of 80`);
  other.disconnect();
}

void main();
