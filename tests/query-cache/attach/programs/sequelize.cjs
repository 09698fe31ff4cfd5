const { DataTypes, Sequelize } = require("sequelize");

const sequelize = new Sequelize(process.env.DATABASE_URL, { logging: false, define: { timestamps: false } });
const Category = sequelize.define("category", { name: DataTypes.TEXT, added: DataTypes.DATE });
const Product = sequelize.define("product", { price: DataTypes.INTEGER });
Category.hasMany(Product, { foreignKey: "category_id" });

require("./scenario.cjs").run({
  read: async (transaction) => (await Category.findByPk(1, { include: Product, transaction })).toJSON(),
  write: (transaction, price) => Product.update({ price }, { where: { id: 7 }, transaction }),
  transaction: (work) => sequelize.transaction(work),
  close: () => sequelize.close(),
});
